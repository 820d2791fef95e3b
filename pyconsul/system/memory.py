"""Reads this process's memory usage and memory limit from Linux's ``/proc`` and cgroup files."""

import mmap
import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path


def memory_bytes() -> tuple[int, int]:
    """Returns this process's virtual size and resident set size.

    Raises OSError if there is no /proc, or no file descriptor is left.
    """
    virtual, resident = Path("/proc/self/statm").read_text().split()[:2]
    return int(virtual) * mmap.PAGESIZE, int(resident) * mmap.PAGESIZE


def memory_limit(root: Path = Path("/")) -> int:
    """Returns the bytes that this process may use: the lowest of its cgroup limits (v1 or v2) and the host's memory.

    Raises OSError if the process's cgroups cannot be listed.
    """
    limits = [os.sysconf("SC_PHYS_PAGES") * mmap.PAGESIZE]
    for file in _limit_files(root):
        with suppress(FileNotFoundError, PermissionError):
            if (text := file.read_bytes().strip()).isdigit():  # The file holds "max" if there is no limit.
                limits.append(int(text))
    return min(limits)


def _limit_files(root: Path) -> Iterator[Path]:
    """Yields the paths of the memory limit files of this process's cgroup and its ancestors.

    The root is included, because a container may have its own cgroup mounted there, whatever that cgroup's name.
    """
    for line in os.fsdecode((root / "proc/self/cgroup").read_bytes()).split("\n")[:-1]:
        _, controllers, name = line.split(":", 2)
        if not controllers or "memory" in controllers.split(","):
            file, group = "memory.limit_in_bytes" if controllers else "memory.max", Path(name.lstrip("/"))
            yield from (root / "sys/fs/cgroup" / controllers / each / file for each in (group, *group.parents))
