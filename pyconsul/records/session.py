"""A module path of earlier releases, for programs that import it."""

from pyconsul.model.session import *  # noqa: F403
