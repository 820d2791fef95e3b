"""A module path of earlier releases, for programs that import it."""

from pyconsul.state.fsm.commands import *  # noqa: F403
