"""A module path of earlier releases, for programs that import it."""

from pyconsul.model.acl import *  # noqa: F403
