"""A module path of earlier releases, for programs that import it."""

from pyconsul.model.kv import *  # noqa: F403
