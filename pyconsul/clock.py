"""A module path of earlier releases, for programs that import it."""

from pyconsul.system.clock import *  # noqa: F403
