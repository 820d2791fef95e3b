"""A restore drill: restores a snapshot into a temporary server on loopback, and checks the result."""

import os
import socket
import tempfile
import time
from contextlib import ExitStack
from math import inf
from pathlib import Path
from typing import BinaryIO

from pyconsul.agent.embedded import Server
from pyconsul.client.http.client import Client
from pyconsul.client.http.settings import Settings
from pyconsul_cli.backups.schedule import snapshot_names
from pyconsul_cli.backups.storage import Folder, storage_from_flags
from pyconsul_cli.command import CommandError, Context, TooManyArgumentsError, failing
from pyconsul_cli.commands.snapshot import download, upload
from pyconsul_cli.progress import ProgressLine
from pyconsul_cli.snapshot_file import Size, SnapshotStats, read
from pyconsul_cli.temporary_file import temporary_file

LOOPBACK = "127.0.0.1"


def run(context: Context) -> int:
    """Restores a snapshot into a temporary server, and prints how many records were saved and restored.

    Raises CommandError if the snapshot cannot be read or restored, or if KV keys are missing afterwards.
    """
    with tempfile.TemporaryDirectory(prefix="pyconsul-drill-") as folder, temporary_file() as file:
        name = _fetch(context, file)
        file.seek(0)
        with failing(f"Error reading {name}"):
            saved = read(file)
        begun = time.monotonic()
        with ProgressLine(context.io.stderr) as progress, failing(f"Error restoring {name}"):
            restored = _restored(Path(folder), file, progress)
        took_seconds = time.monotonic() - begun
    context.out(f"{name} was restored in {took_seconds:.1f} s. Its last change has the index {saved.meta.index}.")
    rows = [[kind, f"{size.count:,}", f"{_count(restored, kind):,}"] for kind, size in sorted(saved.types.items())]
    context.table([["Records", "Saved", "Restored"], *rows])
    missing = saved.keys.keys() - restored.keys.keys()
    expired = {key for key in missing if saved.times_left_ms.get(key, inf) <= took_seconds * 1000}
    if lost := missing - expired:
        raise CommandError(f"Error: the restored server lacks {len(lost):,} keys, for example {min(lost)}")
    but = f", except for {len(expired):,} whose TTL ended during the drill" if expired else ""
    context.out(f"All {len(saved.keys):,} keys are there{but}.")
    return 0


def _count(contents: SnapshotStats, kind: str) -> int:
    return contents.types.get(kind, Size()).count


def _fetch(context: Context, file: BinaryIO) -> str:
    """Copies the snapshot given as an argument, or else the newest stored one, into ``file``; returns its name."""
    if context.args:
        [path, *more] = context.args
        if more:
            raise TooManyArgumentsError(f"Too many arguments (expected 1, got {len(context.args)})")
        Folder(os.path.dirname(path), context.err).read(os.path.basename(path), file)
        return path
    storage = storage_from_flags(context)
    names = snapshot_names(storage.names())
    if not names:
        raise CommandError(f"There is no snapshot in {storage.name}")
    storage.read(names[-1], file)
    return names[-1]


def _restored(folder: Path, file: BinaryIO, progress: ProgressLine) -> SnapshotStats:
    """Restores ``file`` into a temporary server, takes a new snapshot there, and returns that snapshot's statistics.

    The server keeps its data in ``folder``, and serves its HTTP API on a Unix socket there.
    """
    address = f"unix://{folder}/http.sock"
    with ExitStack() as stack:
        free = [stack.enter_context(socket.create_server((LOOPBACK, 0))) for _ in range(2)]
        server_port, serf_port = (each.getsockname()[1] for each in free)
    config = {"ports": {"dns": -1}, "addresses": {"http": address}}
    with (
        Server(folder, bind=LOOPBACK, server_port=server_port, serf_port=serf_port, config=config),
        Client(Settings(address)) as client,
        temporary_file() as resaved,
    ):
        upload(client, file, progress)
        download(client, resaved, progress)
        resaved.seek(0)
        return read(resaved)
