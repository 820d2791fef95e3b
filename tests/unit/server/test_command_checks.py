"""A command that would stop the servers is refused before it is logged."""

from typing import Any

import msgspec
import pytest

from pyconsul.codec import json
from pyconsul.errors import CallerError
from pyconsul.formats import FORMAT
from pyconsul.model.catalog import Node, Service
from pyconsul.model.config_entry import ConfigEntry
from pyconsul.server.peer_rpc import rpc_methods
from pyconsul.server.requests.command_checks import as_logged
from pyconsul.state.fsm import commands as c
from pyconsul.state.fsm.state_stream import encode_rows
from pyconsul.state.store import CONFIG_ENTRIES, HISTORY, KEYS
from tests.kit.cluster import Cluster

pytestmark = pytest.mark.virtual_time


NODE = Node("", "n", "10.0.0.1", "dc1")


def nested_entry(depth: int) -> ConfigEntry:
    value: Any = 1
    for _ in range(depth):
        value = [value]
    return ConfigEntry("proxy-defaults", "global", {"Config": value})


def piece(kind: int, *rows: Any) -> c.RestorePiece:
    return c.RestorePiece("a", 0, kind, next(encode_rows(rows)))


REFUSED: dict[str, c.Command[Any]] = {
    "does not read data format": c.FormatSet(FORMAT + 1, "9.0.0"),
    "unreadable piece: Error": c.RestorePiece("a", 0, KEYS, b"not zlib"),
    "unreadable piece: Expected": piece(KEYS, "no key"),
    "no rows of kind 99": piece(99, 1),
    f"no rows of kind {HISTORY}": piece(HISTORY, (1, 1, 1, b"")),
    "index of the snapshot": c.RestoreEnd("a", 1, 2**64 - 1),
    "a recovery must skip": c.RecoveryEnd("a", 2**64 - 1),
    "must skip between 0": c.RecoveryEnd("a", -1),
    "nested more than": c.ConfigEntrySet(nested_entry(300)),
    "levels deep": piece(CONFIG_ENTRIES, nested_entry(300)),
    "type Ext": c.Register(NODE, Service("n", "s", "s", proxy={"DestinationServiceName": msgspec.msgpack.Ext(1, b"")})),
}


@pytest.mark.parametrize("why", REFUSED)
def test_a_command_that_not_every_server_could_apply_identically_is_refused(why: str) -> None:
    with pytest.raises(CallerError, match=why):
        as_logged(c.encode(REFUSED[why]))


def test_a_command_with_a_field_of_the_wrong_type_is_refused() -> None:
    with pytest.raises(CallerError, match="Expected `int`, got `str`"):
        as_logged(c.encode(c.TombstoneReap("1")))  # type: ignore[arg-type]


def test_a_command_with_json_nested_200_levels_deep_is_accepted() -> None:
    value = json.decode(b"[" * 200 + b"]" * 200)
    command = c.Txn([c.ServiceOp("set", Service("n", "s", "s", proxy={"Upstreams": [{"Config": {"a": value}}]}))])
    assert as_logged(c.encode(command)) == command


async def test_the_leader_refuses_forwarded_commands_that_would_stop_it_and_keeps_running(cluster: Cluster) -> None:
    leader, _ = await cluster.lose_a_follower()
    follower = next(server for server in cluster.running if server is not leader)
    for why, command in REFUSED.items():
        with pytest.raises(CallerError, match=why):
            await follower.consensus._call(follower.consensus.leader_address(), rpc_methods.APPLY, c.encode(command))
    assert await follower.consensus.write(c.KVSet(b"a", b"b"))
    assert not cluster.fatal


def test_a_command_that_is_too_large_for_the_log_is_refused() -> None:
    """A small request can expand to such a command, and the leader would stop when it writes the entry."""
    with pytest.raises(CallerError, match="too large for an entry"):
        as_logged(c.encode(c.Deregister("a" * 64 * 2**20, "", "")))
