"""A module path of earlier releases, for programs that import it."""

from pyconsul.client.http.http1 import *  # noqa: F403
