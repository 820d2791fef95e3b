"""Anonymous temporary files, such as for snapshots, whose IO errors are reported as a CommandError."""

import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from typing import BinaryIO

from pyconsul_cli.command import CommandError


@contextmanager
def temporary_file() -> Iterator[BinaryIO]:
    """Opens an anonymous temporary file for the ``with`` block.

    Raises CommandError if the file cannot be created or written, for example because the disk is full. Any other
    OSError in the block is reported in the same way.
    """
    try:
        with tempfile.TemporaryFile() as file:
            yield file
    except OSError as error:
        raise CommandError(f"Error in a temporary file: {error.strerror}. TMPDIR can name another folder.") from error
