"""Snapshots: they hold everything, at one moment, and damaged ones are refused without harm."""

import struct
from typing import Any

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyconsul.errors import DecodeError
from pyconsul.formats import FORMAT, FORMAT_1, FORMAT_2
from pyconsul.model.catalog import Check, Node, Service
from pyconsul.state.fsm import commands as c
from pyconsul.state.fsm import state_stream
from pyconsul.state.fsm.apply import StateMachine
from pyconsul.state.store import CHECKS, Store
from tests.releases import layouts


def restored(data: bytes, cut: int = 1 << 30) -> StateMachine:
    machine = StateMachine(Store())
    machine.restore(data[at : at + cut] for at in range(0, len(data), cut))
    return machine


def test_rows_are_stored_as_released_versions_read_and_wrote_them() -> None:
    layouts.check("snapshots", {f"kind {kind}": part.row_type for kind, part in Store().parts.items()}, FORMAT)


def with_many_tags_and_checks() -> StateMachine:
    """Each check takes a frame of its own. The checks have their service's former tags."""
    machine, node = StateMachine(Store()), Node("", "n", "10.0.0.1", "dc1")
    checks = [Check("n", f"c{number}", "", service_id="web") for number in range(3)]
    machine.apply(1, c.Register(node, Service("n", "web", "web", [f"tag{n}" for n in range(10_000)]), checks))
    machine.apply(2, c.Register(node, Service("n", "web", "web", ["new"])))
    return machine


def assert_checks_share_their_tags(store: Store, original: Store) -> None:
    checks = store.catalog.checks()
    assert checks == original.catalog.checks()
    assert len({(id(check.service_name), id(check.service_tags)) for check in checks}) == 1


def test_checks_share_their_name_and_tags_after_a_snapshot_is_loaded() -> None:
    machine = with_many_tags_and_checks()
    assert_checks_share_their_tags(restored(b"".join(machine.snapshot())).store, machine.store)


def test_checks_share_their_name_and_tags_in_a_restored_backup() -> None:
    original, store = with_many_tags_and_checks().store, Store()
    for number, rows in enumerate(state_stream.encode_rows(original.catalog.checks())):
        assert c.RestorePiece("id", number, CHECKS, rows).apply(number + 1, store)
    assert store.restoring is not None and store.restoring.pieces == 3
    assert_checks_share_their_tags(store.restoring.store, original)


def test_a_snapshot_restores_the_whole_state(machine: StateMachine) -> None:
    other = restored(b"".join(machine.snapshot()))
    a, b = machine.store, other.store
    assert other.applied_index == machine.applied_index
    assert a.kv.list(b"") == b.kv.list(b"") and a.kv.index == b.kv.index
    for prefix in (b"deleted", b"tree/", b"tree", b"none", b"plain"):
        assert a.kv.index_of_prefix(prefix) == b.kv.index_of_prefix(prefix)
    assert a.sessions.list() == b.sessions.list() and a.sessions.index == b.sessions.index
    for session in a.sessions.list():
        assert a.sessions.keys_of(session.id) == b.sessions.keys_of(session.id)
        assert a.sessions.of_node(session.node) == b.sessions.of_node(session.node)
    assert a.catalog.nodes() == b.catalog.nodes() and a.catalog.services() == b.catalog.services()
    assert a.catalog.checks_of_service("web") == b.catalog.checks_of_service("web") != []
    assert a.catalog.coordinates() == b.catalog.coordinates() != []
    for name in ("web", "gone"):
        assert a.catalog.service_index(name) == b.catalog.service_index(name)
    assert a.autopilot.config == b.autopilot.config is not None
    assert a.config_entries.table.values() == b.config_entries.table.values() != []
    for name, table in a.acl.tables.items():
        assert table.values() == b.acl.tables[name].values() != []
        assert a.acl.index(name) == b.acl.index(name) > 1
    assert a.acl.bootstrap_index == b.acl.bootstrap_index > 0
    assert a.ca.current == b.ca.current is not None


def test_a_restored_state_gives_the_same_snapshot_bytes(machine: StateMachine) -> None:
    data = b"".join(machine.snapshot())
    assert b"".join(restored(data).snapshot()) == data


@pytest.mark.parametrize("number", range(FORMAT_1, FORMAT + 1))
def test_data_format_number_survives_a_snapshot(empty: StateMachine, number: int) -> None:
    """As a number that released versions look at, if they could not read the rest."""
    empty.store.use_format(number)
    data = b"".join(empty.snapshot())
    assert restored(data).store.format == number
    version, *_ = msgspec.msgpack.decode(data[len(state_stream.MAGIC) + 5 : -6])
    assert version == (1 if number <= FORMAT_2 else number)


def test_an_empty_state_survives_a_snapshot(empty: StateMachine) -> None:
    data = b"".join(empty.snapshot())
    assert b"".join(restored(data).snapshot()) == data
    assert restored(data).store.kv.index == 1


@pytest.mark.parametrize("cut", [1, 7, 4096, 65536])
def test_snapshot_restores_from_chunks_of_any_size(machine: StateMachine, cut: int) -> None:
    machine.apply(1000, c.KVDelete(b"large"))
    data = b"".join(machine.snapshot())
    assert b"".join(restored(data, cut).snapshot()) == data


def test_snapshot_chunks_stay_within_the_size_limit(machine: StateMachine) -> None:
    for n in range(2000):
        machine.apply(1000 + n, c.KVSet(b"k%04d" % n, b"v" * 300))
    sizes = [len(chunk) for chunk in machine.snapshot()]
    assert max(sizes) <= state_stream.CHUNK_BYTES_MAX and len(sizes) > 10 and min(sizes) > 0


def test_a_snapshot_is_not_affected_by_later_writes(machine: StateMachine, log: list[Any]) -> None:
    expected = b"".join(machine.snapshot())
    chunks = machine.snapshot()
    got = []
    changes: list[c.AnyCommand] = [
        c.KVSet(b"large", b"other"), c.KVDelete(b"held"), c.KVDelete(b"deleted"), c.KVSet(b"a", b"new"),
        c.TombstoneReap(1000), c.SessionDestroy("a0000000-0000-4000-8000-000000000002"), c.Deregister("m"),
        c.KVSet(b"held", b"again"), c.KVDeleteTree(b""), c.KVSet(b"plain", b"after"), c.AutopilotConfigSet({}),
    ]  # fmt: skip
    for at, command in enumerate(changes):
        machine.apply(1000 + at, command)
        got.append(next(chunks, b""))
    assert b"".join([*got, *chunks]) == expected


def test_restore_replaces_the_state_and_drops_pending_side_effects(machine: StateMachine, empty: StateMachine) -> None:
    data = list(empty.snapshot())
    running = machine.snapshot()
    first = next(running)
    expected_rest = b"".join(machine.snapshot())[len(first) :]
    machine.restore(data)
    assert machine.store.kv.list(b"") == []
    assert machine.store.sessions.list() == []
    assert machine.store.catalog.nodes() == []
    assert machine.applied_index == 0 and machine.drain_effects() == []
    assert b"".join(running) == expected_rest, "a snapshot under way goes on with what it began"
    machine.apply(1, c.KVSet(b"k", b"v"))


# Damage


def frame(kind: int, rows: Any) -> bytes:
    payload = msgspec.msgpack.encode(rows)
    return struct.pack(">IB", len(payload), kind) + payload


HEAD = state_stream.MAGIC + frame(0, [1, 5, 5, {2: 1}])
ROW = frame(2, [[b"k", b"v", 0, 5, 5]])
END = frame(1, [])


def test_a_snapshot_has_the_specified_byte_layout() -> None:
    entry = restored(HEAD + ROW + END).store.kv.get(b"k")
    assert entry is not None and (entry.value, entry.modify_index) == (b"v", 5)


@pytest.mark.parametrize(
    "data, text",
    [
        (b"", "middle of a frame"),
        (b"pycon", "middle of a frame"),
        (b"something else altogether", "wrong first bytes"),
        (state_stream.MAGIC, "does not begin with a header"),
        (state_stream.MAGIC + ROW, "does not begin with a header"),
        (state_stream.MAGIC + frame(0, [99, 5, 5, {}]) + END, "data format 99"),
        (state_stream.MAGIC + frame(0, ["x"]), "unreadable head"),
        (HEAD + ROW, "too early"),
        (HEAD + ROW + END[:-1], "middle of a frame"),
        (HEAD + ROW + END + END, "data after its end"),
        (HEAD + END, "0 rows of kind 2 instead of 1"),
        (HEAD + frame(99, []) + END, "unknown kind: 99"),
        (HEAD + frame(2, [["k"]]) + END, "unreadable rows of kind 2"),
        (HEAD + struct.pack(">IB", 2**32 - 1, 2), "frame of 4294967295 bytes"),
    ],
)
def test_an_invalid_snapshot_is_refused_and_leaves_the_state_unchanged(
    machine: StateMachine, data: bytes, text: str
) -> None:
    before = b"".join(machine.snapshot())
    fired: list[int] = []
    machine.store.watches.prefix(b"", lambda: fired.append(1))
    with pytest.raises(DecodeError, match=text):
        machine.restore([data])
    assert b"".join(machine.snapshot()) == before and not fired


@given(st.data())
def test_a_damaged_snapshot_either_loads_or_raises_decode_error(data: st.DataObject) -> None:
    good = bytearray(HEAD + ROW + frame(3, [[b"t", 4]]) + END)
    at = data.draw(st.integers(0, len(good) - 1))
    good[at] = data.draw(st.integers(0, 255))
    try:
        machine = restored(bytes(good[: data.draw(st.integers(0, len(good)))]))
    except DecodeError:
        return
    assert b"".join(machine.snapshot())
