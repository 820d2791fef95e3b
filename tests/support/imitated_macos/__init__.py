"""Python as it is on macOS, on Linux: with this folder in ``PYTHONPATH``, also in child processes.

PYTHONPATH=$PWD/tests/support/imitated_macos python3 dev.py test
"""

import os
from pathlib import Path


def environment(*addresses: str) -> dict[str, str]:
    """For a process on a Mac to which these loopback addresses were added."""
    return {**os.environ, "PYTHONPATH": str(Path(__file__).parent), "MACOS_LOOPBACK_ALIASES": " ".join(addresses)}
