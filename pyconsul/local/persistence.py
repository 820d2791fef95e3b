"""Persists the agent's services and checks: one JSON file each, in ``services/`` and ``checks/``.

``checks/state/`` has the last updates of TTL checks, including those from configuration files. File names are hashes of
the IDs, which may contain any characters. A file is replaced atomically, so a crash leaves the old or the new one. Only
the expiry time of an otherwise unchanged TTL update is written in place.

Files that a Consul agent left count until there are ours for the same IDs. They stay untouched, to allow a rollback,
except for what is deregistered.
"""

from __future__ import annotations

import hashlib
import math
import re
from pathlib import Path
from typing import TypeVar

import msgspec

from pyconsul.errors import DecodeError, StorageError
from pyconsul.local.definitions import CheckDefinition
from pyconsul.model.catalog import Service
from pyconsul.storage.files import Files, Guard, amend_file, read_part, replace_file

FILE_BYTES_MAX = 1_048_576
FORMAT = 1
OURS = ".json"
_is_consuls = re.compile("[0-9a-f]{32}|[0-9a-f]{64}").fullmatch


class SavedService(msgspec.Struct):
    """A stored service. ``format`` is increased when the meaning of the other fields changes. ``secret``: of the token
    that registered it."""

    service: Service
    format: int = FORMAT
    secret: str = ""

    @property
    def id(self) -> str:
        return self.service.id


class SavedCheck(msgspec.Struct):
    """A stored check with its last saved status and output."""

    definition: CheckDefinition
    status: str
    output: str
    kind: str
    format: int = FORMAT

    @property
    def id(self) -> str:
        return self.definition.check_id


class SavedReport(msgspec.Struct):
    """The last update of a TTL check. ``until``: when its TTL expires, in whole seconds since 1970."""

    check_id: str
    status: str
    output: str
    until: float
    format: int = FORMAT

    @property
    def id(self) -> str:
        return self.check_id


_Saved = TypeVar("_Saved", SavedService, SavedCheck, SavedReport)


class LocalFiles:
    """The files below the data directory. All methods block, and raise StorageError."""

    def __init__(self, data_dir: Path) -> None:
        self._services = data_dir / "services"
        self._checks = data_dir / "checks"
        self._reports = data_dir / "checks" / "state"
        self._files = Files()
        self._guard = Guard()

    def load(self) -> tuple[list[Service], list[SavedCheck]]:
        """All stored services and checks."""
        services = [each.service for each in self._read_all(self._services, SavedService)]
        return services, self._read_all(self._checks, SavedCheck)

    def load_reports(self) -> dict[str, SavedReport]:
        """All stored TTL updates by check ID, including those of removed checks."""
        return {each.check_id: each for each in self._read_all(self._reports, SavedReport)}

    def save_report(self, report: SavedReport) -> None:
        """Most updates repeat the previous one. Then only the digits of the time are overwritten, without fsync."""
        data = msgspec.json.encode(msgspec.structs.replace(report, until=float(math.ceil(report.until))))
        path = self._reports / _name(report.check_id)
        if not amend_file(self._files, self._guard, path, data, data.rindex(b'"until":')):
            replace_file(self._files, self._guard, path, data)

    def remove_report(self, check_id: str) -> None:
        self._remove(self._reports, check_id)

    def load_secrets(self) -> dict[str, str]:
        """The secrets of the tokens that registered services, by service ID."""
        return {each.service.id: each.secret for each in self._read_all(self._services, SavedService) if each.secret}

    def save_service(self, service: Service, secret: str = "") -> None:
        self._write(self._services, service.id, msgspec.json.encode(SavedService(service, secret=secret)))

    def save_check(self, check: SavedCheck) -> None:
        self._write(self._checks, check.definition.check_id, msgspec.json.encode(check))

    def remove_service(self, service_id: str) -> None:
        self._remove(self._services, service_id)

    def remove_check(self, check_id: str) -> None:
        self._remove(self._checks, check_id)

    def _read_all(self, folder: Path, kind: type[_Saved]) -> list[_Saved]:
        found = []
        with self._guard.reading(folder):
            try:
                names = dict.fromkeys(self._files.names(folder))
            except FileNotFoundError:
                return []
        for name in names:
            path = folder / name
            ours = name.endswith(OURS)
            if not ours and not _is_consuls(name):
                continue  # a temporary file that a crash left
            with self._guard.reading(path):
                data = read_part(self._files, path, FILE_BYTES_MAX)
            try:
                saved = msgspec.json.decode(data, type=kind) if ours else _decode_consuls(data, kind)
            except (msgspec.MsgspecError, DecodeError) as error:
                raise StorageError(f"{path} cannot be read ({error}): remove it and register again") from error
            if saved.format > FORMAT:
                remedy = "start the newer version that wrote it, or remove it and register again"
                raise StorageError(f"{path} has the unknown format {saved.format}: {remedy}")
            if ours or _name(saved.id) not in names:
                found.append(saved)
        return found

    def _write(self, folder: Path, id_: str, data: bytes) -> None:
        replace_file(self._files, self._guard, folder / _name(id_), data)

    def _remove(self, folder: Path, id_: str) -> None:
        removed = [self._remove_file(folder / name) for name in (_name(id_), *_consuls_names(id_))]
        if any(removed):
            with self._guard.change("remove", folder):
                self._files.sync_dir(folder)

    def _remove_file(self, path: Path) -> bool:
        with self._guard.change("remove", path):
            try:
                self._files.remove(path)
            except FileNotFoundError:
                return False
            return True


def _name(id_: str) -> str:
    return _consuls_names(id_)[0] + OURS


def _consuls_names(id_: str) -> tuple[str, str]:
    """The file names that Consul uses for an ID: the current one, and that of Consul 1.10 and older."""
    data = id_.encode("utf-8", "surrogatepass")
    return hashlib.sha256(data).hexdigest(), hashlib.md5(data, usedforsecurity=False).hexdigest()


def _decode_consuls(data: bytes, kind: type[_Saved]) -> _Saved:
    from pyconsul.local.consul_files import read  # slow to import, with its dependencies

    found: _Saved = read(data, kind)
    return found
