"""Takes a snapshot, stores it, verifies it, and deletes old ones.

Every snapshot in the storage counts as a backup, also for other processes. So after an upload error, the writer checks
whether the file arrived anyway before it uploads another. A snapshot that fails verification is deleted or marked as
failed.
"""

import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from io import BytesIO

from pyconsul.client.http.client import Client
from pyconsul.errors import DecodeError
from pyconsul.system.clock import GracePeriod, SystemClock
from pyconsul_cli.backups.schedule import beyond_retention, failed_names, marker_of, name_at, wait_seconds
from pyconsul_cli.backups.storage import ReadDeniedError, Storage
from pyconsul_cli.command import CommandError, failing
from pyconsul_cli.commands.snapshot import download
from pyconsul_cli.progress import ProgressLine, format_size
from pyconsul_cli.snapshot_file import verify
from pyconsul_cli.temporary_file import temporary_file


@dataclass(slots=True)
class SavedBackup:
    """A snapshot that was uploaded to the storage. ``index`` is the last Raft index that it contains."""

    name: str
    index: int
    size: int
    is_verified: bool = False


class BackupWriter:
    """A writer that saves snapshots to a storage, verifies them, and keeps the newest ``retain``, or all for 0.

    ``failed_uploads`` counts the uploads that failed verification since the last good backup. ``log`` is called with a
    level and a message.
    """

    def __init__(self, storage: Storage, interval_seconds: float, retain: int, log: Callable[[str, str], None]) -> None:
        self.failed_uploads = 0
        self._storage = storage
        self._interval_seconds = interval_seconds
        self._retain = retain
        self._log = log
        self._misdated = GracePeriod[str](SystemClock())
        self._unconfirmed: SavedBackup | None = None
        """An upload that ended with an error, and may have arrived nevertheless."""
        self._unmarked: list[str] = []
        """The snapshots that failed verification, and whose failure marker files are still to be written."""

    def save(self, client: Client, progress: ProgressLine) -> SavedBackup:
        """Takes, uploads and verifies a snapshot, then deletes old snapshots.

        If a recent upload has arrived despite an error, that upload is used instead of a new snapshot. Raises
        CommandError if no backup was saved.
        """
        self._write_markers()
        if self._unconfirmed and not wait_seconds([self._unconfirmed.name], self._interval_seconds, time.time()):
            self._unconfirmed = None
        backup = self._find_unconfirmed() or self._upload(client, progress)
        self._verify(backup)
        self.failed_uploads = 0
        self._log("INFO", f"Saved snapshot: name={backup.name} index={backup.index} size={format_size(backup.size)}")
        try:
            self._rotate(backup.name)
        except CommandError as error:  # The new snapshot is saved, so a failed cleanup is only logged.
            self._log("ERROR", f"Old snapshots stay: {error}")
        return backup

    def _upload(self, client: Client, progress: ProgressLine) -> SavedBackup:
        with temporary_file() as file:
            with failing("Error saving snapshot"):
                download(client, file, progress)
                meta = verify(file)
            backup = SavedBackup(name_at(time.time()), meta.index, file.seek(0, 2))
            try:
                self._storage.write(backup.name, file)
            except CommandError as error:
                self._unconfirmed = backup
                try:
                    has_arrived = self._find_unconfirmed()
                except CommandError as listing:
                    raise CommandError(f"{error}. Whether {backup.name} has arrived is unknown: {listing}") from error
                if not has_arrived:
                    raise
                self._log("WARN", f"The snapshot has arrived despite an error: name={backup.name}: {error}")
        return backup

    def _find_unconfirmed(self) -> SavedBackup | None:
        """Returns the backup whose upload ended with an error if it is in the storage nevertheless, otherwise None."""
        backup = self._unconfirmed
        if backup and backup.name not in self._storage.names():
            backup = None
        self._unconfirmed = None
        return backup

    def _verify(self, backup: SavedBackup) -> None:
        name = backup.name
        try:
            with temporary_file() as read_back:
                self._storage.read(name, read_back)
                verify(read_back)
            backup.is_verified = True
        except ReadDeniedError as error:
            self._log("WARN", f"The snapshot is unverified, for lack of permission to read it: name={name}: {error}")
        except CommandError as error:
            self._reject(name, is_damaged=False)
            raise CommandError(f"{name} could not be read again, and does not count as a backup: {error}") from error
        except DecodeError as error:
            self._reject(name, is_damaged=True)
            raise CommandError(f"{name} was damaged when it was read again from {self._storage.name}") from error

    def _reject(self, name: str, is_damaged: bool) -> None:
        """Marks a snapshot as having failed verification, and deletes the failed snapshots.

        A snapshot that could not be read back but is not known to be damaged may be the best one available, so it is
        kept until the next upload.
        """
        self.failed_uploads += 1
        self._unmarked.append(name)
        self._write_markers()
        try:
            self._delete_failed(self._storage.names(), spared="" if is_damaged else name)
        except CommandError as error:
            self._log("ERROR", f"Failed snapshots stay: {error}")

    def _write_markers(self) -> None:
        try:
            while self._unmarked:
                self._storage.write(marker_of(self._unmarked[0]), BytesIO())
                del self._unmarked[0]
        except CommandError as error:
            self._log("ERROR", f"{self._unmarked[0]} is not marked as failed yet: {error}")

    def _rotate(self, newest: str) -> None:
        names = self._storage.names()
        marked = [*names, *map(marker_of, self._unmarked)]
        self._delete("old", beyond_retention(marked, self._retain, newest, self._misdated))
        # An attempt that failed in the same second had the same name as the new snapshot. Delete that attempt's failure
        # marker, but keep the snapshot.
        self._delete_failed([name for name in names if name != newest])

    def _delete_failed(self, names: list[str], spared: str = "") -> None:
        for failed in sorted({*failed_names(names), *self._unmarked} - {spared}, reverse=True):
            self._delete("failed", [name for name in (failed, marker_of(failed)) if name in names])
            self._unmarked = [name for name in self._unmarked if name != failed]

    def _delete(self, kind: str, names: Iterable[str]) -> None:
        for name in names:
            self._storage.delete(name)
            self._log("INFO", f"Deleted {kind} snapshot: name={name}")
