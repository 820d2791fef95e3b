"""The memory of this process."""

from __future__ import annotations

import mmap
from pathlib import Path


def memory_bytes() -> tuple[int, int]:
    """The virtual size and the resident set size. Raises OSError if there is no /proc, or no descriptor is left."""
    virtual, resident = Path("/proc/self/statm").read_text().split()[:2]
    return int(virtual) * mmap.PAGESIZE, int(resident) * mmap.PAGESIZE
