"""Makes what was written durable, on every system."""

from __future__ import annotations

import errno
import os
import sys

if sys.platform != "win32":
    import fcntl

_UNSUPPORTED = (errno.ENOTSUP, errno.EOPNOTSUPP, errno.ENOTTY, errno.EINVAL)


def sync_to_disk(descriptor: int, *, data_only: bool = False) -> None:
    """Returns when a file or directory is on disk. ``data_only``: its times need not be. Raises OSError.

    On macOS, ``fsync`` leaves the data in the drive's cache. It is used only where the file system has nothing better.
    """
    if sys.platform != "win32" and hasattr(fcntl, "F_FULLFSYNC"):
        try:
            fcntl.fcntl(descriptor, fcntl.F_FULLFSYNC)
            return
        except OSError as error:
            if error.errno not in _UNSUPPORTED:  # after a failure, a second sync may succeed without the data
                raise
    if data_only and hasattr(os, "fdatasync"):
        os.fdatasync(descriptor)
    else:
        os.fsync(descriptor)
