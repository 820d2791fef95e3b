"""Takes one snapshot, stores it and verifies it."""

from __future__ import annotations

import time
from dataclasses import dataclass

from pyconsul.client.http.client import Client
from pyconsul.errors import DecodeError
from pyconsul_cli.backups.schedule import name_at
from pyconsul_cli.backups.storage import Storage
from pyconsul_cli.command import CommandError, failing
from pyconsul_cli.commands.snapshot import download
from pyconsul_cli.progress import ProgressLine
from pyconsul_cli.snapshot_file import verify
from pyconsul_cli.temporary_file import temporary_file


@dataclass(frozen=True, slots=True)
class SavedBackup:
    """``index``: the last Raft index in it."""

    name: str
    index: int
    size: int


def save_snapshot(client: Client, storage: Storage, progress: ProgressLine) -> SavedBackup:
    """Reads the snapshot back from storage, and deletes it if it is corrupt there. Raises CommandError."""
    with temporary_file() as file, temporary_file() as read_back:
        with failing("Error saving snapshot"):
            download(client, file, progress)
            meta = verify(file)
        name, size = name_at(time.time()), file.seek(0, 2)
        storage.write(name, file)
        storage.read(name, read_back)
        try:
            same = verify(read_back) == meta
        except DecodeError:
            same = False
        if not same:
            storage.delete(name)
            raise CommandError(f"{name} was damaged when it was read again from {storage.name}: it is deleted")
    return SavedBackup(name, meta.index, size)
