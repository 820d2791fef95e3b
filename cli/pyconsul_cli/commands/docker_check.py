"""``pyconsul docker check``: says what is damaged in the networks that Docker keeps in the store, and cures it."""

from __future__ import annotations

import time

from pyconsul.codec.go_flags import BOOL, DURATION, STRING, Flag
from pyconsul_cli.command import Command, CommandError, Context, failing
from pyconsul_cli.commands.kv_get import read_keys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from pyconsul.client.http.client import Client
    from pyconsul.docker.damage import Change, Damage
    from pyconsul.docker.look import Look

DAMAGED = 2
SECOND_NS = 1_000_000_000


def run(context: Context) -> int:
    context.no_arguments()
    prefix = context.flags.string("prefix").strip("/")
    root = f"{prefix}/docker/" if prefix else "docker/"
    client = context.client()
    damages = _find(context, client, root)
    if not damages:
        context.out(f"Nothing is damaged below {root}")
        return 0
    _show(context, damages)
    if not context.flags.boolean("fix"):
        context.out("\nTo cure this: pyconsul docker check -fix")
        return DAMAGED
    while damages:
        if not context.flags.boolean("yes") and not context.agreed():
            context.out("Nothing was changed")
            return DAMAGED
        cured = _cure(client, root, damages)
        if not cured:
            raise CommandError("These keys have changed meanwhile. Nothing was done: try again", DAMAGED)
        context.out(f"\nCured: {cured} of {len(damages)}")
        damages = _find(context, client, root)  # a cure may bring to light what the damage had hidden
        _show(context, damages)
    return 0


def _find(context: Context, client: Client, root: str) -> list[Damage]:
    """Waits and looks again only when something seems to be wrong."""
    from pyconsul.docker.rules import find_damages

    before = _look(client, root)
    if not find_damages(before, before):
        return []
    time.sleep(context.flags.integer("wait") / SECOND_NS)
    return find_damages(before, _look(client, root))


def _look(client: Client, root: str) -> Look:
    from pyconsul.docker.look import NETWORK_KEYS, Look, decode_entries
    from pyconsul.errors import DecodeError

    root += NETWORK_KEYS
    answer = read_keys(client, root, [("recurse", "")])
    try:
        return Look(root, [] if answer is None else decode_entries(answer.body))
    except DecodeError as error:
        raise CommandError(f"Error querying Consul agent: {error}") from error


def _cure(client: Client, root: str, damages: list[Damage]) -> int:
    """How many were cured: those that are still as they were shown."""
    from msgspec import json

    from pyconsul.docker.rules import find_damages

    now = _look(client, root)
    still = find_damages(now, now)
    cured = 0
    for damage in damages:
        if damage not in still:
            continue
        body = json.encode([change.operation() for change in damage.changes])
        with failing("Error writing to Consul agent"):
            answer = client.request("PUT", "/v1/txn", body=body)
            if answer.status != 409:
                answer.expect_ok()
                cured += 1
    return cured


def _show(context: Context, damages: list[Damage]) -> None:
    for number, damage in enumerate(damages, 1):
        context.lines(["", f"{number}. {damage.what}", f"   {damage.harm}"])
        for change in damage.changes:
            context.lines(f"     {line}" for line in _lines(change))


def _lines(change: Change) -> list[str]:
    """What happens to a key: its end, or the lines of its value that differ."""
    from difflib import unified_diff

    if change.after is None:
        return [f"delete {change.key}"]
    differences = list(unified_diff(_readable(change.before), _readable(change.after), n=0, lineterm=""))
    return [f"change {change.key}", *(f"  {line}" for line in differences[2:] if not line.startswith("@@"))]


def _readable(value: bytes | None) -> list[str]:
    from msgspec import DecodeError, json

    try:
        return json.format(value or b"", indent=2).decode().splitlines()
    except DecodeError:
        return (value or b"").decode("utf-8", "replace").splitlines()


COMMANDS = {
    "docker check": Command(
        run,
        sets="CS",
        flags=(
            Flag("fix", BOOL, "Cure what is damaged, after showing the changes and asking."),
            Flag("yes", BOOL, "With -fix: do not ask."),
            Flag("prefix", STRING, "What precedes docker/ in the names of the keys: PATH in consul://HOST:PORT/PATH."),
            Flag("wait", DURATION, "How long something must be wrong to count as damage.", 5 * SECOND_NS),
        ),
        about="Looks at the networks that Docker engines keep here when they were started with "
        "--cluster-store=consul://…, and says what is damaged, what harm that does and which changes cure it: networks "
        "that were removed only halfway, wrong numbers of endpoints, addresses and VXLAN ids that no network uses. "
        "What is wrong only for a moment, while networks and containers come and go, does not count.\n\n"
        "With -fix it makes the changes, each only if nobody else has changed the same keys meanwhile. It works with "
        "agents of Consul too, and exits with 0 when nothing is damaged (any more), with 2 when something is.",
        examples=("docker check", "docker check -fix", "docker check -fix -yes"),
    )
}
