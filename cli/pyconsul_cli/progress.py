"""Progress reports: one updating line on a terminal, otherwise a line now and then."""

import time
lazy from types import TracebackType
lazy from typing import BinaryIO

from pyconsul.system.windows import IS_WINDOWS

TERMINAL_EVERY_SECONDS = 0.2
CLEAR = b"\r%79s\r" % b"" if IS_WINDOWS else b"\r\x1b[K"
"""The bytes that erase the current line. Windows gets spaces, as its classic console would print an escape sequence."""
_UNITS = ("B", "KB", "MB", "GB", "TB")


class ProgressLine:
    """A progress display that keeps overwriting one line on a terminal.

    On other streams, it prints a new line at most every ``log_every_seconds``, or nothing if that is 0.
    """

    __slots__ = ("_every_seconds", "_next", "_stream", "_terminal")

    def __init__(self, stream: BinaryIO, log_every_seconds: float = 0.0) -> None:
        self._stream = stream
        self._terminal = stream.isatty()
        self._every_seconds = TERMINAL_EVERY_SECONDS if self._terminal else log_every_seconds
        self._next = 0.0 if self._terminal else time.monotonic() + log_every_seconds

    def __call__(self, text: str, at_once: bool = False) -> None:
        """Shows ``text`` as the current progress, unless the last update was too recent.

        ``at_once`` skips that rate limit on a terminal. Use it when no further update may follow for a while.
        """
        if not self._every_seconds or (time.monotonic() < self._next and not (at_once and self._terminal)):
            return
        self._next = time.monotonic() + self._every_seconds
        self._stream.write(CLEAR + text.encode() if self._terminal else text.encode() + b"\n")
        self._stream.flush()

    def clear(self) -> None:
        """Erases the progress line from the terminal. Call this before printing anything else."""
        if self._terminal:
            self._stream.write(CLEAR)
            self._stream.flush()

    def __enter__(self) -> ProgressLine:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self.clear()


def format_size(size: int) -> str:
    """Formats a number of bytes in units of 1024, with at most one decimal, as in "1.5KB" or "2MB"."""
    if not size:
        return "0"
    number, unit = float(size), 0
    while number >= 1024 and unit < len(_UNITS) - 1:
        number, unit = number / 1024, unit + 1
    return f"{number:.1f}".removesuffix(".0") + _UNITS[unit]
