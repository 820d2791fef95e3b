"""Finds out whether this process may use the blocks that ext4 reserves for root.

XFS and tmpfs reserve none. On btrfs, what ``f_bfree`` has more than ``f_bavail`` takes nobody's data.
"""

from __future__ import annotations

import os
import sys
from functools import lru_cache
from pathlib import Path

CAP_SYS_RESOURCE = 1 << 24
ALL_USERS = ["0", "0", "4294967295"]
"""The ``uid_map`` outside of user namespaces. Inside, IDs and capabilities are not those that ext4 checks."""


@lru_cache(maxsize=16)
def withheld_bytes(folder: Path, root: Path = Path("/")) -> int | None:
    """The part of ``f_bfree`` that ext4 keeps for its metadata. None unless this process may use all the rest.

    ``folder``: one with few entries. ``root``: where ``proc`` and ``sys`` are mounted.
    """
    if sys.platform != "linux":
        return None
    try:
        found = folder.stat()
        device = (root / f"sys/dev/block/{os.major(found.st_dev)}:{os.minor(found.st_dev)}").readlink().name
        clusters = int((root / "sys/fs/ext4" / device / "reserved_clusters").read_bytes())
        options = (root / "proc/fs/ext4" / device / "options").read_text(errors="replace").split()
        users = (root / "proc/self/uid_map").read_text().split()
        status = (root / "proc/self/status").read_bytes().split()
        capabilities = int(status[status.index(b"CapEff:") + 1], 16)
    except (OSError, ValueError):  # another file system, or a sandbox that hides these files
        return None
    groups = {os.getegid(), *os.getgroups()} - {0}
    is_named = f"resuid={os.geteuid()}" in options or any(f"resgid={group}" in options for group in groups)
    if users != ALL_USERS or not (is_named or capabilities & CAP_SYS_RESOURCE):
        return None
    return clusters * max(found.st_blksize, found.st_blocks * 512)  # a small folder takes one cluster
