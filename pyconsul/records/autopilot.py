"""A module path of earlier releases, for programs that import it."""

from pyconsul.model.autopilot import *  # noqa: F403
