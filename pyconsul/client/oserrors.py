"""A module path of earlier releases, for programs that import it."""

from pyconsul.system.oserrors import *  # noqa: F403
