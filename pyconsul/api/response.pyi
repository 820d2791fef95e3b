"""A module path of earlier releases, for type checkers. At run time, released_modules.py provides it."""

from pyconsul.net.http.response import *  # noqa: F403
