"""Finds the command line that runs this installation of pyconsul, for child processes and systemd units."""

import os
import sys


def own_program() -> list[str]:
    """Returns the command that runs this program: the single-file executable from packaging/, or ``python -m``."""
    file = sys._xoptions.get("pyconsul")
    return [os.path.abspath(file)] if isinstance(file, str) else [sys.executable, "-m", "pyconsul_cli"]
