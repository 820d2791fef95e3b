"""The ``pyconsul keyring`` command, which lists and changes the gossip encryption keys of all agents."""

lazy from collections.abc import Callable, Sequence
lazy from typing import Any

from pyconsul.codec.go_flags import BOOL, INT, STRING, Flag
from pyconsul_cli.command import FORMAT_FLAG, CliCommand, CommandError, Context, failing, to_bytes
from pyconsul_cli.terminal import one_line
lazy from pyconsul.client.http.client import Client
lazy from pyconsul_cli.output import to_json

RELAY_MAX = 5
PATH = "/v1/operator/keyring"

_CHANGES = {
    "install": ("POST", "Installing new gossip encryption key..."),
    "use": ("PUT", "Changing primary gossip encryption key..."),
    "remove": ("DELETE", "Removing gossip encryption key..."),
}
_LISTS = {
    "list": ("Keys", "Gathering installed encryption keys..."),
    "list-primary": ("PrimaryKeys", "Gathering installed primary encryption keys..."),
}


def run(context: Context) -> int:
    flags = context.flags
    changes = [name for name in _CHANGES if flags.string(name)]
    lists = [name for name in _LISTS if flags.boolean(name)]
    if not changes and not lists:
        raise CommandError("", with_help=True)
    if len(changes) + len(lists) > 1:
        raise CommandError("Only a single action is allowed")
    relay = flags.integer("relay-factor")
    if not 0 <= relay <= RELAY_MAX:
        raise CommandError(f"Error parsing relay factor: Relay factor must be in range: [0, {RELAY_MAX}]")
    if flags.boolean("local-only") and not lists:
        raise CommandError("Error validating local-only: local-only can only be set for list requests")
    query = [("relay-factor", str(relay))] if relay else []
    if flags.boolean("local-only"):
        query.append(("local-only", "true"))
    as_json = context.wants_json()
    client = context.client()
    if changes:
        context.out(f"==> {_CHANGES[changes[0]][1]}")
        with failing("error"):
            _change(client, changes[0], flags.string(changes[0]), query)
        return 0
    field, progress = _LISTS[lists[0]]
    if not as_json:
        context.out(f"==> {progress}")
    with failing("error"):
        pools = client.get(PATH, query).json_objects()
    if as_json:
        context.out(to_json(pools))
        return 0
    for pool in pools:
        context.out(_pool_lines(pool, field))
    return 0


def _change(client: Client, change: str, key: str, query: Sequence[tuple[str, str]] = ()) -> None:
    body = to_bytes(to_json({"Key": key}, indent=None))
    client.request(_CHANGES[change][0], PATH, query, body).expect_ok()


def replace_keys(clients: Sequence[Client], new: str, installed: Callable[[], None]) -> None:
    """Rotates the gossip key: installs ``new``, makes it the primary key, and removes all others.

    ``clients`` has one client for each datacenter. ``installed`` is called as soon as all agents have the new key.
    Raises ClientError if a step fails; the agents may then have several keys, but can still communicate.
    """
    old = [
        {key for pool in client.get(PATH).json_objects() for key in pool.get("Keys") or () if key != new}
        for client in clients
    ]
    for client in clients:
        _change(client, "install", new)
    installed()
    for client in clients:
        _change(client, "use", new)
    for client, keys in zip(clients, old, strict=True):
        for key in sorted(keys):
            _change(client, "remove", key)


def _pool_lines(pool: dict[str, Any], field: str) -> str:
    name = "WAN" if pool.get("WAN") else f"{pool.get('Datacenter', '')} (LAN)"
    if pool.get("Segment"):
        name += f" [{pool['Segment']}]"
    keys = pool.get(field) or {}
    lines = [f"  {key} [{count}/{pool.get('NumNodes', 0)}]" for key, count in keys.items()]
    return "\n".join(map(one_line, ["", f"{name}:", *lines]))


COMMANDS = {
    "keyring": CliCommand(
        run,
        sets="C",
        flags=(
            FORMAT_FLAG,
            Flag("list", BOOL, "List the installed gossip keys, and how many agents have each."),
            Flag("list-primary", BOOL, "List the primary gossip keys, with which the agents encrypt."),
            Flag(
                "install",
                STRING,
                "Install this gossip key on all agents. They accept messages with it, but do not encrypt with it yet.",
                value_name="key",
            ),
            Flag(
                "use",
                STRING,
                "Make this gossip key the primary one, with which all agents encrypt. It must be installed on all of "
                "them.",
                value_name="key",
            ),
            Flag(
                "remove",
                STRING,
                "Remove this gossip key from all agents. The primary key cannot be removed.",
                value_name="key",
            ),
            Flag(
                "relay-factor",
                INT,
                "Number of other agents, from 0 to 5, through which each agent also relays its response. Higher "
                "values tolerate more packet loss, but add traffic; with 0, agents only respond directly.",
                value_name="count",
            ),
            Flag("local-only", BOOL, "With -list or -list-primary: query only this datacenter's LAN pool."),
        ),
        about="Manages the gossip encryption keys of all agents, with one action per call. To rotate the key, run it "
        "with -install for the new key, then with -use for the new key, then with -remove for the old one.",
        examples=("keyring -list", "keyring -install=$(pyconsul keygen)"),
    )
}
