"""A module path of earlier releases, for type checkers. At run time, released_modules.py provides it."""

from pyconsul.client.locks import *  # noqa: F403
