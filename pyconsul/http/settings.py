"""A module path of earlier releases, for programs that import it."""

from pyconsul.net.http.settings import *  # noqa: F403
