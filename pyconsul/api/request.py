"""A module path of earlier releases, for programs that import it."""

from pyconsul.net.http.request import *  # noqa: F403
