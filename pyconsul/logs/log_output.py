"""Writes log lines to an output that may fail for a while, such as a file on a full disk."""

import errno
import os
from bisect import bisect_right
from collections.abc import Callable, Sequence
from itertools import accumulate


class IncompleteWriteError(OSError):
    """A write failed with ``cause`` after the output had taken ``written`` bytes."""

    def __init__(self, cause: OSError, written: int) -> None:
        super().__init__(*cause.args)
        self.written = written


def write_all(write: Callable[[memoryview], int | None], data: bytes) -> None:
    """Passes all of ``data`` to an unbuffered ``write``. Raises IncompleteWriteError."""
    view, written = memoryview(data), 0
    try:
        while written < len(data):
            count = write(view[written:])
            if not count:  # a non-blocking output is full
                raise BlockingIOError(errno.EAGAIN, os.strerror(errno.EAGAIN))
            written += count
    except OSError as error:
        raise IncompleteWriteError(error, written) from error


class LogOutput:
    """One output of the log: stdout or the log file. Use it from one thread only.

    Lines that cannot be written are dropped and counted, and nothing is retried until there are new lines. The first
    write that succeeds again begins with a line about the loss, which ``notice`` formats from the count and the error.
    ``write`` takes all bytes or raises, like ``write_all``.
    """

    def __init__(self, write: Callable[[bytes], None], notice: Callable[[int, str], str]) -> None:
        self.lost = 0
        """The number of dropped lines that no notice has reported yet."""
        self.error = ""
        """The message of the most recent write error."""
        self._write = write
        self._notice = notice
        self._is_mid_line = False
        """Whether the output ends in a partly written line, so that the next write must begin with a line break."""

    def write(self, lines: Sequence[str]) -> None:
        """Writes the lines, which have no line break at their end, or counts them as lost."""
        if self.lost:
            line_break = "\n" if self._is_mid_line else ""
            if not self._write_lines([line_break + self._notice(self.lost, self.error)]):
                self.lost += len(lines)
                return
            self.lost = 0
        self.lost = len(lines) - self._write_lines(lines)

    def _write_lines(self, lines: Sequence[str]) -> int:
        """Writes the lines, and returns how many of them the output has taken completely."""
        encoded = [f"{line}\n".encode("utf-8", "replace") for line in lines]
        data = b"".join(encoded)
        try:
            self._write(data)
        except (OSError, ValueError) as error:  # ValueError: the stream is closed
            self.error = str(error)
            written = error.written if isinstance(error, IncompleteWriteError) else 0
            if written:
                self._is_mid_line = not data.endswith(b"\n", 0, written)
            return bisect_right(list(accumulate(map(len, encoded))), written)
        self._is_mid_line = False
        return len(lines)
