"""A module path of earlier releases, for programs that import it."""

from pyconsul.client.http.environment import *  # noqa: F403
from pyconsul.client.http.settings import *  # noqa: F403
