"""A module path of earlier releases, for type checkers. At run time, released_modules.py provides it."""

from pyconsul.client.http.tls import *  # noqa: F403
