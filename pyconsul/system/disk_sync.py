"""A portable ``fsync`` that makes written data durable, even on macOS."""

import errno
import os
import sys

if sys.platform != "win32":
    import fcntl

_UNSUPPORTED = (errno.ENOTSUP, errno.EOPNOTSUPP, errno.ENOTTY, errno.EINVAL)


def sync_to_disk(descriptor: int, *, data_only: bool = False) -> None:
    """Flushes a file or directory to disk, and waits until it is durable. Raises OSError on failure.

    With ``data_only``, timestamps need not be flushed. On macOS, ``fsync`` leaves the data in the drive's cache, so
    ``F_FULLFSYNC`` is used wherever the file system supports it.
    """
    if sys.platform != "win32" and hasattr(fcntl, "F_FULLFSYNC"):
        try:
            fcntl.fcntl(descriptor, fcntl.F_FULLFSYNC)
            return
        except OSError as error:
            # Do not fall back to `fsync` after a real failure: it might succeed although the data is lost.
            if error.errno not in _UNSUPPORTED:
                raise
    if data_only and hasattr(os, "fdatasync"):
        os.fdatasync(descriptor)
    else:
        os.fsync(descriptor)
