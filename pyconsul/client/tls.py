"""A module path of earlier releases, for programs that import it."""

from pyconsul.client.http.tls import *  # noqa: F403
