"""A module path of earlier releases, for programs that import it."""

from pyconsul.net.http.response import *  # noqa: F403
