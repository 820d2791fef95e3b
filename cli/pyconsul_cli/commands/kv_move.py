"""``pyconsul kv move`` and ``pyconsul kv copy``, which give a key or a folder a new name, and overwrite nothing."""

from __future__ import annotations

from functools import partial

from pyconsul_cli.command import CliCommand, CommandError, Context
from pyconsul_cli.keys.checked_writes import LOCKED, CheckedWrite, Writer, is_locked
from pyconsul_cli.keys.folders import ALLOW_PARTIAL, StoredKey, folder_argument, read_folder, read_stored
from pyconsul_cli.terminal import one_line

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Sequence

    from pyconsul.client.http.client import Client


def transfer(context: Context, moves: bool) -> int:
    source, target = _names(context, moves)
    client = context.client()
    stored = _read(context, client, source)
    verb = "Moved" if moves else "Copied"

    def on_written(changes: Sequence[CheckedWrite]) -> None:
        context.lines(f"{verb}: {each.source} -> {each.key}" for each in changes)

    writer = Writer(context, client, on_written)
    changes = []
    # If a folder moves up, the new name of one key can be the old name of another, which is less deep and goes first.
    for key in sorted(stored, key=lambda key: key.count("/")) if source.startswith(target) else stored:
        old = stored[key]
        if moves and is_locked(old):
            writer.skip(one_line(key), LOCKED)
        else:
            name = target + key.removeprefix(source)
            changes.append(CheckedWrite(name, 0, old.value, old.flags, key, old.modify_index, moves))
    writer.write(changes)
    if writer.skipped:
        raise CommandError(f"Error! Keys skipped: {writer.skipped:,}. {verb}: {writer.written:,}")
    return 0


def _names(context: Context, moves: bool) -> tuple[str, str]:
    """Returns the old and the new name. Both end with a slash if they are folders."""
    if len(context.args) != 2:
        raise CommandError(f"Error! Expected 2 arguments, FROM and TO, but got {len(context.args)}")
    source, target = context.args
    folder_argument(source)
    as_folder = folder_argument(target)
    if source.endswith("/"):
        target = as_folder
    elif target.endswith("/"):
        target += source.rpartition("/")[2]
    if target == source or (moves and source.endswith("/") and target.startswith(source)):
        raise CommandError(f"Error! Cannot {'move' if moves else 'copy'} {one_line(source)} onto or into itself")
    return source, target


def _read(context: Context, client: Client, source: str) -> dict[str, StoredKey]:
    """Reads the key or folder. Raises CommandError if it does not exist."""
    if source.endswith("/"):
        stored, missing = read_folder(context, client, source), f"There are no keys below {source}"
    else:
        stored, missing = read_stored(client, source)[1], f"No key exists at: {source}. For a folder, write {source}/"
    if not stored:
        raise CommandError(one_line(f"Error! {missing}"))
    return stored


COMMANDS = {
    "kv move": CliCommand(
        partial(transfer, moves=True),
        usage="FROM TO",
        sets="CSN",
        flags=(ALLOW_PARTIAL,),
        about="Renames a key, or a folder if FROM ends with a slash. Values and flags stay. A key is skipped if it is "
        "locked, is changed meanwhile, or if its new name exists; the exit code is then 1. Each key is moved "
        "atomically, unless its value is too large for a transaction. A large folder takes several transactions.",
        examples=("kv move app/dsn app/db/dsn", "kv move staging/shop/ test/shop/"),
        flags_anywhere=True,
    ),
    "kv copy": CliCommand(
        partial(transfer, moves=False),
        usage="FROM TO",
        sets="CSN",
        flags=(ALLOW_PARTIAL,),
        about="Copies a key, or a folder if FROM ends with a slash, with values and flags, but without locks. A key is "
        "skipped if it is changed meanwhile, or if its new name exists; the exit code is then 1.",
        examples=("kv copy prod/shop/ staging/shop/",),
        flags_anywhere=True,
    ),
}
