"""A module path of earlier releases, for programs that import it."""

from pyconsul.client.http.errors import *  # noqa: F403
