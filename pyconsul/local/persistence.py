"""Persists the agent's services and checks: one JSON file each, in ``services/`` and ``checks/``.

``checks/state/`` has the last updates of TTL checks, including checks from configuration files. File names are hashes
of the IDs, which may contain any characters. A file is replaced atomically, so a crash leaves the old or the new one.
Only the expiry time of an otherwise unchanged TTL update is written in place. So any failed write can be repeated. If a
TTL update that is not passing does not fit on the disk, its file is emptied, so that it counts as damaged.

Files that a Consul agent has left are used until pyconsul has its own for the same IDs. They stay untouched to allow a
rollback, unless their service or check is removed, or a configuration file replaces its definition.

Loading skips damaged files and changes nothing. ``set_aside`` gives them the suffix ``.damaged``, by which later starts
know what was lost. A damaged check file no longer tells the check's service. So each check also has an empty file in
``checks/owners/``, named after the hashes of the check ID and the service ID.
"""

import hashlib
import math
import re
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future, wait
from contextlib import contextmanager, suppress
from pathlib import Path
from time import monotonic

import msgspec

from pyconsul.errors import DecodeError, DiskFullError, StorageError
from pyconsul.local.definitions import CheckDefinition
from pyconsul.local.saved import FORMAT, SavedCheck, SavedReport, SavedService
from pyconsul.model.catalog import PASSING, Service
from pyconsul.storage.files import DAMAGED, Files, Guard, amend_file, move_aside, read_all, replace_file
from pyconsul.system.work_thread import WorkThread

OURS = ".json"
RESERVE, RESERVE_BYTES = "reserve", 32 << 10
MANY_CHECKS, SLOW_SYNC_SECONDS = 64, 0.001
"""Thresholds for the number of files and the duration of an fsync. If either is reached, independent fsyncs run
concurrently, and so share a flush of the disk. Below both, handing the work to other threads costs more than it saves.
"""
_threads = WorkThread("check_files", 16)
_is_consuls = re.compile("[0-9a-f]{32}|[0-9a-f]{64}").fullmatch


class _AnyFormat(msgspec.Struct):
    """The one field that every version of a stored file has: its format number."""

    format: int = FORMAT


FileKey = tuple[type, str]
"""Identifies a file by the class of its record and the ID of its service or check."""
FileChanges = dict[FileKey, SavedService | SavedCheck | SavedReport | None]
"""The new content of files; None removes one."""


class LocalFiles:
    """The files of services and checks in the data directory. Methods that access them block, and raise StorageError.

    The methods ``save_…`` and ``remove_…`` are the steps of ``apply``, which also fsyncs their folders. ``damaged`` has
    the files that loading has skipped and that are not set aside yet, each with its error.
    """

    def __init__(self, data_dir: Path, files: Files | None = None) -> None:
        self.damaged: dict[Path, str] = {}
        self._services = data_dir / "services"
        self._checks = data_dir / "checks"
        self._reports = data_dir / "checks" / "state"
        self._owners = data_dir / "checks" / "owners"
        self._owner_of: dict[str, str] = {}
        """Maps the hash of each check's ID to the hash of its service's ID, as recorded in ``checks/owners/``."""
        self._lost: dict[Path, frozenset[str]] = {}
        """By folder: the hashes of the IDs that had only a damaged file when it was loaded."""
        self._files = files or Files()
        self._has_reserve = False
        self._unsynced: set[Path] = set()
        """Folders with renames or removals that may not be on the disk yet."""
        self._sync_seconds = 0.0
        """A moving average of how long the fsync of a folder takes."""
        self._has_consuls: dict[Path, bool] = {}
        """By folder: whether loading has found a file of Consul there."""

    def load(self) -> tuple[list[Service], list[SavedCheck]]:
        """Returns all stored services and checks."""
        services = [each.service for each in self._read_all(self._services, SavedService)]
        self._owner_of = {name.partition(".")[0]: name.partition(".")[2] for name in self._names(self._owners)}
        return services, self._read_all(self._checks, SavedCheck)

    def load_reports(self) -> dict[str, SavedReport]:
        """Returns all stored TTL updates by check ID, including those of removed checks."""
        return {each.check_id: each for each in self._read_all(self._reports, SavedReport)}

    def apply(self, changes: FileChanges) -> None:
        """Writes and removes the given files, and returns when the changes are durable.

        The steps are ordered so that neither a crash nor an error leaves a service without its checks.
        """

        def saved[Saved: (SavedService, SavedCheck, SavedReport)](kind: type[Saved]) -> list[Saved]:
            return [each for each in changes.values() if isinstance(each, kind)]

        def removed(kind: type) -> list[str]:
            return [id_ for (of, id_), each in changes.items() if of is kind and each is None]

        def sync_checks() -> None:
            wait_for_checks()
            self._sync_folders(self._checks, self._owners)

        for service_id in removed(SavedService):
            self.remove_service(service_id)
        self._sync_folders()
        with self._meanwhile(self.save_check, saved(SavedCheck)) as wait_for_checks:
            for service in saved(SavedService):
                self.save_service(service.service, service.secret, sync_checks)
        self._sync_folders()
        for check_id in removed(SavedCheck):
            self.remove_check(check_id)
        for check_id in removed(SavedReport):
            self.remove_report(check_id)
        for report in saved(SavedReport):
            self.save_report(report)
        self._sync_folders()

    def keep_reserve(self) -> None:
        """Prepares for a full disk, on which ``_mark_lost`` must still be able to create an empty file.

        It creates the folders, and a reserve file that can be deleted when a folder needs space for another entry.
        """
        if not self._has_reserve and RESERVE not in self._names(self._reports):
            replace_file(self._files, Guard(), self._reports / RESERVE, bytes(RESERVE_BYTES), sync_dir=False)
        self._has_reserve = True

    def save_report(self, report: SavedReport) -> None:
        """Stores the latest update of a TTL check.

        Most updates repeat the previous one. Then only the digits of the expiry time are overwritten, without fsync.
        After a power cut, the stored time may therefore be that of an earlier update.
        """
        data = msgspec.json.encode(msgspec.structs.replace(report, until=float(math.ceil(report.until))))
        path = self._reports / _name(report.check_id)
        try:
            if not amend_file(self._files, Guard(), path, data, data.rindex(b'"until":')):
                self._write(self._reports, report.check_id, data)
        except DiskFullError:
            if report.status != PASSING:
                self._empty(path)
                self._mark_lost(path)
            raise

    def remove_report(self, check_id: str) -> None:
        self._remove(self._reports, check_id)

    def load_secrets(self) -> dict[str, str]:
        """Returns the ACL tokens that the stored services were registered with, by service ID."""
        return {each.service.id: each.secret for each in self._read_all(self._services, SavedService) if each.secret}

    def save_service(self, service: Service, secret: str = "", after: Callable[[], None] | None = None) -> None:
        self._write(self._services, service.id, msgspec.json.encode(SavedService(service, secret=secret)), after)

    def save_check(self, check: SavedCheck) -> None:
        try:
            self._save_owner(check.definition)
            self._write(self._checks, check.id, msgspec.json.encode(check))
        except DiskFullError:
            # Only maintenance mode must last on a full disk. Registrations of other checks are refused.
            if check.kind == "maintenance":
                self._mark_lost(self._checks / _name(check.id))
            raise

    def remove_service(self, service_id: str) -> None:
        self._remove(self._services, service_id)

    def remove_check(self, check_id: str) -> None:
        self._remove(self._checks, check_id)
        self._remove_owner(hashes_of(check_id)[0])

    # Damaged files

    def has_lost_service(self, service_id: str) -> bool:
        return self._has_lost(self._services, service_id)

    def has_lost_report(self, check_id: str) -> bool:
        return self._has_lost(self._reports, check_id)

    def damaged_checks(self) -> list[tuple[Path, str | None]]:
        """Returns the damaged files of checks, each with the hash of its service's ID, or None if that is unknown."""
        return [(path, self._owner_of.get(path.stem)) for path in self.damaged if path.parent == self._checks]

    def update_owners(self, checks: Iterable[SavedCheck]) -> None:
        """Makes ``checks/owners/`` match the loaded checks. Consul and earlier versions do not maintain it."""
        definitions = [check.definition for check in checks]
        for definition in definitions:
            self._save_owner(definition)
        self._sync_folders()
        kept = {hashes_of(each.check_id)[0] for each in definitions} | {path.stem for path in self.damaged}
        for stale in self._owner_of.keys() - kept:
            self._remove_owner(stale)

    def set_aside(self) -> list[Path]:
        """Renames the damaged files with the suffix ``.damaged``, and returns their new paths.

        A file that Consul has written stays in place, and gets an empty file with that suffix beside it.
        """
        moved = []
        for path in list(self.damaged):
            if path.suffix == OURS:
                moved.append(move_aside(self._files, Guard(), path))
            else:
                self._create_empty(path.with_name(path.name + DAMAGED))
                self._sync_folder(path.parent)
            del self.damaged[path]
        return moved

    def _has_lost(self, folder: Path, id_: str) -> bool:
        lost = self._lost.get(folder)
        return bool(lost and not lost.isdisjoint(hashes_of(id_)))

    def _mark_lost(self, path: Path) -> None:
        """Creates an empty file in place of a record that does not fit on the full disk.

        An empty file needs no space and counts as damaged, so a restart does not bring back a healthier status.
        """
        try:
            self._create_empty(path)
            self._sync_folder(path.parent)
        except DiskFullError:
            self._has_reserve = False
            self._remove_file(self._reports / RESERVE)
            self._sync_folder(self._reports)  # ext4 frees a removed file's blocks only after this fsync.
            self._create_empty(path)
            self._sync_folder(path.parent)

    def _save_owner(self, definition: CheckDefinition) -> None:
        """Records a check's service in the name of an empty file in ``checks/owners/``.

        That file may reach the disk after the check's own file. If a crash comes in between, the check's file is
        intact, and ``update_owners`` restores the record from it.
        """
        check, owner = hashes_of(definition.check_id)[0], hashes_of(definition.service_id)[0]
        if self._owner_of.get(check) != owner:
            self._remove_owner(check)
            self._create_empty(self._owners / f"{check}.{owner}")
            self._owner_of[check] = owner

    def _remove_owner(self, check: str) -> None:
        if check in self._owner_of:
            self._remove_file(self._owners / f"{check}.{self._owner_of[check]}")
            del self._owner_of[check]

    # Internals

    def _names(self, folder: Path) -> list[str]:
        with Guard().reading(folder):
            try:
                return self._files.names(folder)
            except FileNotFoundError:
                return []

    def _read_all[Saved: (SavedService, SavedCheck, SavedReport)](self, folder: Path, kind: type[Saved]) -> list[Saved]:
        found = []
        names = dict.fromkeys(self._names(folder))
        lost = {name.partition(".")[0] for name in names if name.endswith(DAMAGED)}
        self._has_consuls[folder] = any(map(_is_consuls, names))

        def is_replaced(ours: str) -> bool:
            return ours in names or ours + DAMAGED in names

        for name in names:
            path = folder / name
            if not name.endswith(OURS) and (not _is_consuls(name) or is_replaced(name + OURS)):
                # Skip temporary files left by a crash, files that were set aside, and Consul's superseded files.
                continue
            try:
                saved = self._read(path, kind)
            except DecodeError as error:
                lost.add(path.stem)
                if path.suffix == OURS or name + DAMAGED not in names:
                    self.damaged[path] = str(error)
                continue
            if path.suffix == OURS or not is_replaced(_name(saved.id)):
                found.append(saved)
        intact = {each for saved in found for each in hashes_of(saved.id)} if lost else set()
        self._lost[folder] = frozenset(lost - intact)
        return found

    def _read[Saved: (SavedService, SavedCheck, SavedReport)](self, path: Path, kind: type[Saved]) -> Saved:
        """Reads and parses one stored file, in pyconsul's format or in Consul's.

        Raises DecodeError if the content is damaged, and StorageError if the file has a newer format or cannot be read.
        """
        with Guard().reading(path):
            handle = self._files.open_read(path)
            try:
                data = read_all(self._files, handle, self._files.size(handle))
            finally:
                self._files.close(handle)
        if path.suffix != OURS:
            return _decode_consuls(data, kind)
        try:
            if (number := msgspec.json.decode(data, type=_AnyFormat).format) <= FORMAT:
                return msgspec.json.decode(data, type=kind)
        except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
            raise DecodeError(str(error)) from error
        remedy = "start the newer version that wrote it, or remove it and register again"
        raise StorageError(f"{path} has the unknown format {number}: {remedy}")

    def _write(self, folder: Path, id_: str, data: bytes, after: Callable[[], None] | None = None) -> None:
        path = folder / _name(id_)
        replace_file(self._files, Guard(), path, data, sync_dir=False, after=after)
        self._unsynced.add(folder)
        self.damaged.pop(path, None)

    def _create_empty(self, path: Path) -> None:
        """Creates an empty file and its folder. An existing file stays as it is."""
        with Guard().change("write", path):
            self._files.make_dir(path.parent)
            with suppress(FileExistsError):
                self._files.close(self._files.create(path))
        self._unsynced.add(path.parent)

    def _empty(self, path: Path) -> None:
        with Guard().change("write", path), suppress(FileNotFoundError):
            handle = self._files.open(path)
            try:
                self._files.truncate(handle, 0)
                self._files.sync(handle)
            finally:
                self._files.close(handle)

    def _remove(self, folder: Path, id_: str) -> None:
        for name in (_name(id_), *(hashes_of(id_) if self._has_consuls.get(folder, True) else ())):
            if self._remove_file(folder / name):
                self._unsynced.add(folder)

    def _sync_folders(self, *only: Path) -> None:
        if folders := sorted(self._unsynced.intersection(only or self._unsynced)):
            with self._meanwhile(self._sync_folder, folders[1:]):
                self._sync_folder(folders[0])
            self._unsynced.difference_update(folders)

    def _sync_folder(self, folder: Path) -> None:
        began = monotonic()
        with Guard().change("sync", folder), suppress(FileNotFoundError):
            self._files.sync_dir(folder)
        self._sync_seconds += (monotonic() - began - self._sync_seconds) / 8

    @contextmanager
    def _meanwhile[T](self, work: Callable[[T], None], items: list[T]) -> Iterator[Callable[[], None]]:
        """Calls ``work`` for each item: before the ``with`` block, or in other threads while the block runs.

        Threads are used for many items or a slow disk. The yielded function waits for all calls, as does the end of the
        block. When this wait comes to a call that has failed, it cancels the calls that have not begun, and raises the
        error once the others have ended.
        """
        jobs: deque[Future[None]] = deque()
        if len(items) >= MANY_CHECKS or self._sync_seconds >= SLOW_SYNC_SECONDS:
            jobs.extend(_threads.submit(work, item) for item in items)
        else:
            for item in items:
                work(item)

        def finish() -> None:
            while jobs:
                if jobs[0].exception() is not None:
                    wait([each for each in jobs if not each.cancel()])
                jobs[0].result()
                jobs.popleft()

        try:
            yield finish
        finally:
            finish()

    def _remove_file(self, path: Path) -> bool:
        with Guard().change("remove", path):
            try:
                self._files.remove(path)
            except FileNotFoundError:
                return False
        self.damaged.pop(path, None)
        return True


def _name(id_: str) -> str:
    return hashes_of(id_)[0] + OURS


def hashes_of(id_: str) -> tuple[str, str]:
    """Returns the file names that Consul uses for an ID: its SHA-256 hash, and the MD5 hash of 1.10 and older."""
    data = id_.encode("utf-8", "surrogatepass")
    return hashlib.sha256(data).hexdigest(), hashlib.md5(data, usedforsecurity=False).hexdigest()


def _decode_consuls[Saved: (SavedService, SavedCheck, SavedReport)](data: bytes, kind: type[Saved]) -> Saved:
    from pyconsul.local.consul_files import read  # This module and its dependencies are slow to import.

    found: Saved = read(data, kind)
    return found
