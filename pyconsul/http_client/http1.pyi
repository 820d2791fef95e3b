"""A module path of earlier releases, for type checkers. At run time, released_modules.py provides it."""

from pyconsul.client.http.http1 import *  # noqa: F403
