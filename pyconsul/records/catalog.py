"""A module path of earlier releases, for programs that import it."""

from pyconsul.model.catalog import *  # noqa: F403
