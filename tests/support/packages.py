"""Makes files for users, as ``dev.py`` does."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.paths import ROOT

PACKAGING = ROOT / "packaging"


def build(script: str, target: Path, *options: str) -> None:
    """Runs a script of ``packaging/``. Skips the test where the registry of its packages is out of reach."""
    command = [sys.executable, str(PACKAGING / script), str(target), *options]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if "cannot be fetched" in done.stderr or "No mirror of Debian" in done.stderr:
        pytest.skip(done.stderr)
    assert done.returncode == 0, done.stdout + done.stderr
