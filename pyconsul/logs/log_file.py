"""Log files with rotation by age and size."""

import math
import os
from pathlib import Path

from pyconsul.codec.duration import SECOND
from pyconsul.errors import ConfigError
from pyconsul.logs.log_output import write_all
from pyconsul.system.clock import Clock, GracePeriod
from pyconsul.system.descriptors import from_reserve
from pyconsul.system.oserrors import go_error

DEFAULT_STEM = "consul"
FUTURE_NS = SECOND
"""How far the timestamp in a log file's name may be ahead of the clock before the file counts as misdated.

Some tolerance is needed because the timestamp is incremented if its name is already taken.
"""
NEW_FILE = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_APPEND


class LogFile:
    """A rotating log file, stored as files named ``STEM-<unix nanoseconds>EXT`` with mode 640.

    A new file is opened at startup, and whenever the current one reaches ``max_seconds`` or ``max_bytes``.
    ``max_files`` is the number of old files to keep: 0 keeps all, and -1 keeps none. The class is not thread-safe.
    """

    def __init__(
        self, path: str, clock: Clock, max_bytes: int = 0, max_seconds: float = 0.0, max_files: int = 0
    ) -> None:
        """Creates the first log file. Raises ConfigError if that fails."""
        folder, _, name = path.rpartition("/")
        stem, dot, extension = (name or f"{DEFAULT_STEM}.log").rpartition(".")
        self._folder = folder or ("/" if path.startswith("/") else "")
        self._stem = stem if dot and stem else (name or DEFAULT_STEM)
        self._extension = f".{extension}" if dot and stem else ".log"
        self._clock = clock
        self._max_bytes = max_bytes if max_bytes > 0 else math.inf
        self._max_seconds = max_seconds if max_seconds > 0 else math.inf
        self._max_files = max_files
        self._misdated = GracePeriod[Path](clock)
        self.path = ""
        self._handle = -1
        self._bytes = 0
        self._opened_seconds = 0.0
        try:
            self._open_next()
        except OSError as error:
            raise ConfigError(f"Failed to setup logging: {go_error('open', self.path, error)}") from error

    def write(self, data: bytes) -> None:
        """Writes one or more complete lines, rotating the file first if necessary.

        Raises IncompleteWriteError if the write itself fails, or another OSError if the rotation fails.
        """
        full = self._bytes and self._bytes + len(data) > self._max_bytes
        if full or self._clock.monotonic() - self._opened_seconds >= self._max_seconds:
            self.close()
        if self._handle < 0:  # The file was just closed for rotation, or the last attempt to open one failed.
            self._open_next()
        write_all(self._append, data)

    def _append(self, data: memoryview) -> int:
        count = os.write(self._handle, data)
        self._bytes += count
        return count

    def close(self) -> None:
        # Forget the descriptor before closing it, because even a failed `close` releases it.
        handle, self._handle = self._handle, -1
        if handle >= 0:
            os.close(handle)

    def _open_next(self) -> None:
        self._bytes = 0
        self._opened_seconds = self._clock.monotonic()
        stamp = int(self._clock.wall() * SECOND)
        while True:
            self.path = f"{self._folder}/" * bool(self._folder) + f"{self._stem}-{stamp}{self._extension}"
            try:
                self._handle = from_reserve(lambda: os.open(self.path, NEW_FILE, 0o640))
                break
            except FileExistsError:
                stamp += 1
        self._prune()

    def _prune(self) -> None:
        """Deletes the oldest log files beyond ``max_files``.

        Files dated in the future stay for a grace period, because they are the newest ones if the clock is behind.
        """
        if self._max_files == 0:
            return
        keep = max(self._max_files, 0)
        future, past = self._future_and_past()
        old = [*(self._misdated.overdue(future) if keep else future), *past]
        old = [path for path in old if path != Path(self.path)]
        for path in old[: max(0, len(old) - keep)]:
            path.unlink(missing_ok=True)

    def files(self) -> list[Path]:
        """Returns all files of this log, oldest first. Files that a wrong clock dated in the future sort first."""
        future, past = self._future_and_past()
        return future + past

    def _future_and_past(self) -> tuple[list[Path], list[Path]]:
        start, end, now = f"{self._stem}-", self._extension, self._clock.wall() * SECOND + FUTURE_NS
        found: list[tuple[int, Path]] = []
        for path in from_reserve(lambda: list(Path(self._folder or ".").iterdir())):
            middle = path.name.removeprefix(start).removesuffix(end)
            if path.name == f"{start}{middle}{end}" and middle.isdecimal():
                found.append((int(middle), path))
        found.sort()
        return [path for at, path in found if at > now], [path for at, path in found if at <= now]
