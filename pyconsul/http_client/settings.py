"""A module path of earlier releases, for programs that import it."""

from pyconsul.client.http.settings import *  # noqa: F403
