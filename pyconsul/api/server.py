"""A module path of earlier releases, for programs that import it."""

from pyconsul.net.http.server import *  # noqa: F403
