"""The leader applies its own writes as followers decode them, and the state can be saved after each."""

import pytest

from pyconsul.errors import CallerError
from pyconsul.formats import FORMAT_5, RELEASES
from pyconsul.model.acl import Token
from pyconsul.model.catalog import Node
from pyconsul.state import acl
from pyconsul.state.fsm import commands as c
from pyconsul.state.fsm.apply import StateMachine
from pyconsul.state.fsm.state_stream import encode_rows
from pyconsul.state.store import KEYS, Store
from tests.kit.cluster import Cluster

pytestmark = pytest.mark.virtual_time


def state_after(*commands: c.AnyCommand) -> StateMachine:
    machine = StateMachine(Store())
    for index, command in enumerate(commands, 1):
        machine.apply(index, command)
    return machine


async def test_the_leader_applies_what_followers_decode_and_refuses_what_they_cannot(cluster: Cluster) -> None:
    leader, _ = await cluster.lose_a_follower()
    write = leader.consensus.write
    await write(c.Register(Node("", "n", "10.0.0.1", "dc1")))
    await write(c.CoordinateBatch([("n", [1], 1, 1, 1)]))
    assert repr(leader.consensus.store.catalog.coordinate_table.values()[0].vec) == "[1.0]"
    with pytest.raises(CallerError, match="cannot be stored"):
        await write(c.TombstoneReap(1.5))  # type: ignore[arg-type]
    with pytest.raises(CallerError, match="index of the snapshot"):
        await write(c.RestoreEnd("a", 1, 2**64 - 1))
    assert not cluster.fatal


def test_a_snapshot_round_trips_after_a_logged_restore_with_the_largest_possible_index() -> None:
    (rows,) = encode_rows([(b"old", b"", 0, 1, 1)])
    machine = state_after(c.RestorePiece("a", 0, KEYS, rows), c.RestoreEnd("a", 1, 2**64 - 1), c.KVSet(b"new", b""))
    copy = StateMachine(Store())
    copy.restore(machine.snapshot())
    assert copy.store.kv.keys(b"") == [b"new", b"old"]


def test_a_token_with_a_repeated_link_can_be_deleted_from_the_fifth_format_on() -> None:
    token = c.AclSet(Token("accessor", "secret", policies=["p", "p"]))
    machine = state_after(token, c.FormatSet(FORMAT_5, RELEASES[FORMAT_5]), c.AclDelete(acl.TOKENS, ["secret"]))
    assert not machine.store.acl.tokens and not machine.store.acl.tokens.has("policy", "p")
