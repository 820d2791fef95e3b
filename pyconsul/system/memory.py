"""The memory of this process."""

from __future__ import annotations

import mmap
from pathlib import Path


def resident_bytes() -> int:
    """The resident set size. 0 if there is no /proc, or no descriptor is left."""
    try:
        return int(Path("/proc/self/statm").read_text().split()[1]) * mmap.PAGESIZE
    except OSError:
        return 0
