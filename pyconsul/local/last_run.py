"""Tells how the agent's last run ended, and so whether the stored statuses of its checks still mean something."""

from __future__ import annotations

import enum
from pathlib import Path

import msgspec

from pyconsul.errors import CorruptionError
from pyconsul.storage.text_file import TextFile
from pyconsul.system.clock import Clock

NAME = "last-run.json"
BOOT_ID = Path("/proc/sys/kernel/random/boot_id")
BRIEF_SECONDS = 30.0
"""After a longer stop, gossip has found the agent failed, which has ended the sessions that a stored status keeps."""


class Downtime(enum.Enum):
    BRIEF = enum.auto()
    """An orderly stop just now, without a leave."""
    UNKNOWN = enum.auto()
    """A crash of the agent alone, or a run that has left no record."""
    LONG = enum.auto()
    """A leave, a reboot or a long stop."""


class _Record(msgspec.Struct):
    """``stopped_at``: seconds since 1970; None until an orderly stop."""

    boot_id: str
    stopped_at: float | None = None


def boot_id() -> str:
    """Differs after each boot of the host. Empty if the system does not tell."""
    try:
        return BOOT_ID.read_text().strip()
    except OSError:
        return ""


class LastRun:
    """The methods block, and raise StorageError."""

    def __init__(self, data_dir: Path, clock: Clock) -> None:
        self._path = data_dir / NAME
        self._file = TextFile(self._path)
        self._clock = clock

    def downtime(self) -> Downtime:
        """Call it before ``record``."""
        if (text := self._file.read()) is None:
            return Downtime.UNKNOWN
        try:
            last = msgspec.json.decode(text, type=_Record)
        except msgspec.DecodeError as error:
            raise CorruptionError(f"cannot read {self._path}: {error}") from error
        if last.boot_id and boot_id() not in (last.boot_id, ""):
            return Downtime.LONG
        if last.stopped_at is None:
            return Downtime.UNKNOWN
        return Downtime.BRIEF if abs(self._clock.wall() - last.stopped_at) <= BRIEF_SECONDS else Downtime.LONG

    def record(self, has_stopped: bool) -> None:
        self._file.write(msgspec.json.encode(_Record(boot_id(), self._clock.wall() if has_stopped else None)).decode())
