"""``pyconsul docker check``: finds and repairs inconsistencies in libnetwork's keys in the KV store."""

import time
lazy from difflib import unified_diff

lazy import msgspec

from pyconsul.codec.duration import SECOND
from pyconsul.codec.go_flags import BOOL, DURATION, STRING, Flag
from pyconsul_cli.command import CliCommand, CommandError, Context, failing
from pyconsul_cli.commands.kv_get import read_keys
lazy from pyconsul.client.http.client import Client
lazy from pyconsul.docker.damage import Damage, RepairWrite
lazy from pyconsul.docker.rules import find_damages
lazy from pyconsul.docker.scan import NETWORK_KEYS, Scan, decode_entries
lazy from pyconsul.errors import DecodeError

DAMAGED = 2


def run(context: Context) -> int:
    context.no_arguments()
    prefix = context.flags.string("prefix").strip("/")
    root = f"{prefix}/docker/" if prefix else "docker/"
    client = context.client()
    damages = _find(context, client, root)
    if not damages:
        context.out(f"Nothing is damaged below {root}")
        return 0
    _print(context, damages)
    if not context.flags.boolean("fix"):
        context.out("\nTo cure this: pyconsul docker check -fix")
        return DAMAGED
    while damages:
        if not context.flags.boolean("yes") and not context.confirm():
            context.out("Nothing was changed")
            return DAMAGED
        repaired = _repair(client, root, damages)
        if not repaired:
            raise CommandError("These keys have changed meanwhile. Nothing was done: try again", DAMAGED)
        context.out(f"\nCured: {repaired} of {len(damages)}")
        damages = _find(context, client, root)  # a repair may reveal further damage
        _print(context, damages)
    return 0


def _find(context: Context, client: Client, root: str) -> list[Damage]:
    """Returns the inconsistencies in Docker's network records below the KV prefix ``root``.

    If the first scan finds any, waits and scans again, to rule out operations that are still in progress.
    """
    before = _scan(client, root)
    if not find_damages(before, before):
        return []
    time.sleep(context.flags.integer("wait") / SECOND)
    return find_damages(before, _scan(client, root))


def _scan(client: Client, root: str) -> Scan:
    root += NETWORK_KEYS
    response = read_keys(client, root, [("recurse", "")])
    try:
        return Scan(root, [] if response is None else decode_entries(response.body))
    except DecodeError as error:
        raise CommandError(f"Error querying Consul agent: {error}") from error


def _repair(client: Client, root: str, damages: list[Damage]) -> int:
    """Repairs each of ``damages`` that a new scan still finds unchanged, and returns the number of repairs.

    A repair is skipped if its keys change between that scan and its transaction.
    """
    now = _scan(client, root)
    still = find_damages(now, now)
    repaired = 0
    for damage in damages:
        if damage not in still:
            continue
        body = msgspec.json.encode(damage.operations())
        with failing("Error writing to Consul agent"):
            response = client.request("PUT", "/v1/txn", body=body)
            if response.status != 409:
                response.expect_ok()
                repaired += 1
    return repaired


def _print(context: Context, damages: list[Damage]) -> None:
    for number, damage in enumerate(damages, 1):
        context.lines(["", f"{number}. {damage.what}", f"   {damage.harm}"])
        for change in damage.changes:
            context.lines(f"     {line}" for line in _lines(change))


def _lines(change: RepairWrite) -> list[str]:
    """Describes one write of a repair: as the deletion of a key, or as a diff of the key's value."""
    if change.after is None:
        return [f"delete {change.key}"]
    differences = list(unified_diff(_readable(change.before), _readable(change.after), n=0, lineterm=""))
    return [f"change {change.key}", *(f"  {line}" for line in differences[2:] if not line.startswith("@@"))]


def _readable(value: bytes | None) -> list[str]:
    try:
        return msgspec.json.format(value or b"", indent=2).decode().splitlines()
    except msgspec.DecodeError:
        return (value or b"").decode("utf-8", "replace").splitlines()


COMMANDS = {
    "docker check": CliCommand(
        run,
        sets="CS",
        flags=(
            Flag("fix", BOOL, "Repair the damage, after showing the changes and asking for confirmation."),
            Flag("yes", BOOL, "With -fix: repair without asking for confirmation."),
            Flag("prefix", STRING, "Key prefix of Docker's cluster store: the PATH in consul://HOST:PORT/PATH."),
            Flag(
                "wait",
                DURATION,
                "Time between two scans; only an inconsistency that both find counts as damage. Raise it for slow "
                "engines. With 0, an operation in progress may be taken for damage.",
                5 * SECOND,
            ),
        ),
        about="Checks the network records that Docker engines with --cluster-store=consul://… keep in the KV store. "
        "The cluster store is Docker's own way to share networks up to Engine 20.10, and is separate from the plugin "
        "'docker-network'.\n\n"
        "The command finds half-removed networks, wrong endpoint counts, and leaked addresses and VXLAN IDs, and "
        "prints the effect and the repair of each. Transient inconsistencies, while networks and containers are "
        "created or removed, do not count.\n\n"
        "With -fix, it applies each repair unless its keys have changed in the meantime. It also works with Consul's "
        "agents. It exits with 0 if no damage is left, and with 2 if there is some.",
        examples=("docker check", "docker check -fix", "docker check -fix -yes"),
    )
}
