"""The memory of this process."""

from __future__ import annotations

import mmap
import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path


def memory_bytes() -> tuple[int, int]:
    """The virtual size and the resident set size. Raises OSError if there is no /proc, or no descriptor is left."""
    virtual, resident = Path("/proc/self/statm").read_text().split()[:2]
    return int(virtual) * mmap.PAGESIZE, int(resident) * mmap.PAGESIZE


def memory_limit(root: Path = Path("/")) -> int:
    """The smallest limit of this process's cgroups, v1 or v2, or else the host's memory. Raises OSError."""
    limits = [os.sysconf("SC_PHYS_PAGES") * mmap.PAGESIZE]
    for file in _limit_files(root):
        with suppress(FileNotFoundError, PermissionError):
            if (text := file.read_bytes().strip()).isdigit():  # or "max"
                limits.append(int(text))
    return min(limits)


def _limit_files(root: Path) -> Iterator[Path]:
    """Of the own cgroup and its ancestors. A container may have its own one at the top, whatever its name."""
    for line in os.fsdecode((root / "proc/self/cgroup").read_bytes()).split("\n")[:-1]:
        _, controllers, name = line.split(":", 2)
        if not controllers or "memory" in controllers.split(","):
            file, group = "memory.limit_in_bytes" if controllers else "memory.max", Path(name.lstrip("/"))
            yield from (root / "sys/fs/cgroup" / controllers / each / file for each in (group, *group.parents))
