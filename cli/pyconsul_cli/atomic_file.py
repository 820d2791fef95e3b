"""Writes snapshot files atomically: under a temporary name, which is renamed on success and deleted on failure."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import BinaryIO

from pyconsul.system.disk_sync import sync_to_disk

TEMPORARY_SUFFIX = ".unverified"


@contextmanager
def atomic_file(path: str) -> Iterator[BinaryIO]:
    """Opens a temporary file that atomically replaces ``path`` if the ``with`` block succeeds.

    The file is readable only by its owner, since a snapshot holds all token secrets. If ``path`` is a symlink, its
    target is replaced. Raises OSError if writing fails, or if ``path`` is a directory, a device or a pipe.
    """
    path = os.path.realpath(path)
    if os.path.exists(path) and not os.path.isfile(path):
        raise OSError(f"{path} is not a regular file")
    unfinished = path + TEMPORARY_SUFFIX
    try:
        with open(os.open(unfinished, os.O_RDWR | os.O_CREAT | os.O_TRUNC, 0o600), "w+b") as file:
            yield file
            file.flush()
            sync_to_disk(file.fileno())
        os.replace(unfinished, path)
    except BaseException:
        with suppress(OSError):
            os.unlink(unfinished)
        raise
