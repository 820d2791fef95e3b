"""The command line that starts this program again."""

from __future__ import annotations

import os
import sys


def own_program() -> list[str]:
    """The single-file executable (built by packaging/), or the installed module."""
    file = sys._xoptions.get("pyconsul")
    return [os.path.abspath(file)] if isinstance(file, str) else [sys.executable, "-m", "pyconsul_cli"]
