"""Writes secret files atomically: under a temporary name, which is renamed on success and deleted on failure."""

import os
import re
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import BinaryIO

from pyconsul.system.disk_sync import sync_to_disk

TEMPORARY_SUFFIX = ".unverified"
_TEMPORARY_NAME = re.compile(r"(.+?)(\.[0-9a-f]{12})?" + re.escape(TEMPORARY_SUFFIX))
"""The name of a temporary file. Versions up to 0.7.0 wrote it without the random part."""
_KEPT_CHARACTERS = 50
"""How much of a file's name its temporary name repeats. Even at four bytes a character, the result is short enough."""


@contextmanager
def atomic_file(path: str, *, follow_symlink: bool = True) -> Iterator[BinaryIO]:
    """Opens a temporary file that atomically replaces ``path`` if the ``with`` block succeeds.

    The file is readable only by its owner. Each call has a temporary file of its own, so of several overlapping writes,
    the last one to finish wins. Raises OSError if writing fails.

    If ``path`` is a symlink, its target is replaced, and a directory, a device or a pipe raises OSError at once. With
    ``follow_symlink=False``, the rename replaces whatever has the name ``path``, except a directory.
    """
    if follow_symlink:
        path = os.path.realpath(path)
        if os.path.exists(path) and not os.path.isfile(path):
            raise OSError(f"{path} is not a regular file")
    folder, name = os.path.split(path)
    unfinished = os.path.join(folder, f"{name[:_KEPT_CHARACTERS]}.{os.urandom(6).hex()}{TEMPORARY_SUFFIX}")
    try:
        with open(os.open(unfinished, os.O_RDWR | os.O_CREAT | os.O_EXCL, 0o600), "w+b") as file:
            yield file
            file.flush()
            sync_to_disk(file.fileno())
        os.replace(unfinished, path)
    except BaseException:
        with suppress(OSError):
            os.unlink(unfinished)
        raise


def intended_name(name: str) -> str:
    """Returns the name that a temporary file was meant to get, or "" if ``name`` is not that of a temporary file.

    Of a long name, only the beginning is known.
    """
    found = _TEMPORARY_NAME.fullmatch(name)
    return found[1] if found else ""
