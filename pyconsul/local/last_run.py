"""Determines how long the agent was down, which decides whether the stored statuses of its checks can be trusted."""

import asyncio
import enum
import itertools
import logging
from collections.abc import Callable
from pathlib import Path

import msgspec

from pyconsul.config.sources import LAST_RUN_START, OLD_LAST_RUN
from pyconsul.errors import CorruptionError, StorageError
from pyconsul.storage.file_queue import run_in_file_queue
from pyconsul.storage.files import Files, Guard, amend_file, read_part, replace_file
from pyconsul.system.clock import Clock
from pyconsul.system.log import pairs

NAME = "serf/last-run.json"
"""The file is in a subdirectory, because the data directory may also be a configuration folder."""
BOOT_ID = Path("/proc/sys/kernel/random/boot_id")
RECORD_SECONDS, RECORD_BYTES_MAX = 5.0, 4096
BRIEF_SECONDS = 15.0
"""The longest time since the last record that counts as a brief restart. After it, gossip has usually marked the agent
as failed, which has ended its sessions.
"""


class Downtime(enum.Enum):
    UNKNOWN = enum.auto()
    """The last run has left no record, as before an upgrade."""
    BRIEF = enum.auto()
    LONG = enum.auto()
    LEAVE_OR_REBOOT = enum.auto()


class _Record(msgspec.Struct):
    """The content of ``last-run.json``: the host's boot ID, and the Unix time at which the agent was last running."""

    boot_id: str
    alive_at: int


def boot_id() -> str:
    """Returns an ID that changes with each boot of the host, or "" if the system provides none."""
    try:
        return BOOT_ID.read_text().strip()
    except OSError:
        return ""


class LastRun:
    """The file in which the agent records that it is running, so that its next start can measure the downtime."""

    def __init__(self, data_dir: Path, clock: Clock) -> None:
        self._path = data_dir / NAME
        self._old_path = data_dir / OLD_LAST_RUN
        self._may_have_old = True
        self._files = Files()
        self._clock = clock
        self._boot_id = boot_id()

    def downtime(self) -> Downtime:
        """Reads the previous run's record, and returns how long the agent was down.

        Call it before ``keep_recording``, which overwrites the record. It blocks, and raises StorageError.
        """
        last = self._read(self._path)
        if last is None or self._has_old():  # Beside the new record, an old one was written after a rollback.
            last = self._read(self._old_path)
        if last is None:
            return Downtime.UNKNOWN
        if last.boot_id and self._boot_id not in (last.boot_id, ""):
            return Downtime.LEAVE_OR_REBOOT
        return Downtime.BRIEF if abs(self._clock.wall() - last.alive_at) <= BRIEF_SECONDS else Downtime.LONG

    def _read(self, path: Path) -> _Record | None:
        """Returns the record in a file, or None if the file is missing. Raises StorageError."""
        with Guard().reading(path):
            try:
                return msgspec.json.decode(read_part(self._files, path, RECORD_BYTES_MAX), type=_Record)
            except FileNotFoundError:
                return None
            except (msgspec.DecodeError, UnicodeError) as error:
                raise CorruptionError(f"cannot read {path}: {error}") from error

    async def keep_recording(self, has_checks: Callable[[], bool], logger: logging.Logger) -> None:
        """Periodically records on disk that the agent is running, until it is cancelled.

        After the first record, it writes only while checks run, so that an idle agent does not touch its disk.
        """
        has_failed = False
        for number in itertools.count():
            try:
                if not number or has_checks():
                    await run_in_file_queue(self._record)
            except StorageError as error:
                level = logging.DEBUG if has_failed else logging.WARNING
                logger.log(level, "failed to record this run for the next start", extra=pairs(error=error))
                has_failed = True
            await asyncio.sleep(RECORD_SECONDS)

    def _record(self) -> None:
        """Writes the boot ID and the time. Within one boot, this overwrites in place, without fsync or new space."""
        data = msgspec.json.encode(_Record(self._boot_id, round(self._clock.wall())))
        if not amend_file(self._files, Guard(), self._path, data, data.rindex(b":")):
            replace_file(self._files, Guard(), self._path, data)
        if self._may_have_old:
            self._may_have_old = False
            if self._has_old():
                with Guard().change("remove", self._old_path):
                    self._files.remove(self._old_path)

    def _has_old(self) -> bool:
        """Returns whether the old path has an older version's record, and not a user's file. Raises StorageError."""
        with Guard().reading(self._old_path):
            try:
                return read_part(self._files, self._old_path, len(LAST_RUN_START)) == LAST_RUN_START
            except FileNotFoundError:
                return False
