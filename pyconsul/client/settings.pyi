"""A module path of earlier releases, for type checkers. At run time, released_modules.py provides it."""

from pyconsul.client.http.environment import *  # noqa: F403
from pyconsul.client.http.settings import *  # noqa: F403
