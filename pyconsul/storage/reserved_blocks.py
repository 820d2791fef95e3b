"""Finds out whether this process may use the blocks that ext4 reserves for root, so that they count as free space.

XFS and tmpfs reserve no blocks. On btrfs, ``f_bfree`` may exceed ``f_bavail``, but no user can store data in the
difference.
"""

import os
import sys
from functools import lru_cache
from pathlib import Path

CAP_SYS_RESOURCE = 1 << 24
ALL_USERS = ["0", "0", "4294967295"]
"""The contents of ``/proc/self/uid_map`` for a process outside any user namespace.

Inside a namespace, the IDs and capabilities that the process sees are not the ones that ext4 checks.
"""


@lru_cache(maxsize=16)
def withheld_bytes(folder: Path, root: Path = Path("/")) -> int | None:
    """Returns how many of the free bytes (``f_bfree``) ext4 keeps for its metadata, even from root.

    Returns None unless the file system is ext4 and this process may use root's reserved blocks. ``folder`` must be a
    directory with few entries, because its size is taken as the cluster size. ``root`` is the directory in which
    ``proc`` and ``sys`` are mounted.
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
    except OSError, ValueError:  # The file system is not ext4, or a sandbox hides these files.
        return None
    groups = {os.getegid(), *os.getgroups()} - {0}
    is_named = f"resuid={os.geteuid()}" in options or any(f"resgid={group}" in options for group in groups)
    if users != ALL_USERS or not (is_named or capabilities & CAP_SYS_RESOURCE):
        return None
    # A small directory occupies exactly one ext4 cluster, so its size on disk gives the cluster size.
    return clusters * max(found.st_blksize, found.st_blocks * 512)
