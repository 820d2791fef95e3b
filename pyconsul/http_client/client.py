"""A module path of earlier releases, for programs that import it."""

from pyconsul.client.http.client import *  # noqa: F403
