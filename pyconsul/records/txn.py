"""A module path of earlier releases, for programs that import it."""

from pyconsul.model.txn import *  # noqa: F403
