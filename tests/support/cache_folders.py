"""Folders with downloads or builds that workers and test runs share."""

import fcntl
import shutil
from collections.abc import Callable
from pathlib import Path


def fill_once(folder: Path, stamp: str, fill: Callable[[Path], object]) -> Path:
    """Empties the folder and calls ``fill``, unless that has succeeded before with this stamp. Returns the folder."""
    folder.parent.mkdir(parents=True, exist_ok=True)
    with Path(f"{folder}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # another process may be filling it
        if not (folder / stamp).exists():
            shutil.rmtree(folder, ignore_errors=True)
            folder.mkdir()
            fill(folder)
            (folder / stamp).touch()
    return folder
