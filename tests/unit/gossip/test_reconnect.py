"""Who is tried again: failed members, and those known before a restart that were not met since; what the file of known
members says of them (pyconsul/gossip/reconnect.py)."""

from pathlib import Path

import msgspec
import pytest

from pyconsul.gossip.context import AppendToSnapshot, GossipContext
from pyconsul.gossip.member import VERSIONS
from pyconsul.gossip.messages import Alive, Dead
from pyconsul.gossip.pool.snapshot_file import MemberSnapshotFile
from pyconsul.gossip.serf_messages import JoinIntent, LeaveIntent
from pyconsul.gossip.snapshot import Recorder, Restored, parse_endpoint, replay
from pyconsul.gossip.timings import LAN
from tests.support.memory_files import MemoryFiles
from tests.support.seeds import seeded_random
from tests.unit.gossip.harness import Bench, address_of

ROUNDS = 20
"""So many times somebody is tried, or not, by chance."""


def restarted(*lines: str, reconnect_timeout: float = LAN.reconnect_timeout) -> Bench:
    return Bench(msgspec.structs.replace(LAN, reconnect_timeout=reconnect_timeout), snapshot_lines=lines)


def tried(bench: Bench) -> set[bytes]:
    """Whose addresses are tried in the next rounds by exchanges that join."""
    bench.forget()
    bench.advance(ROUNDS * LAN.reconnect_interval)
    return {stream.address for stream in bench.streams if stream.address not in alive(bench)}


def alive(bench: Bench) -> set[bytes]:
    return {node.address for node in bench.core.swim.order if node.alive}


P1, P2, P3 = (f"p{number} 10.0.0.{number}:8301" for number in (1, 2, 3))


def test_a_member_known_before_a_restart_is_retried_until_it_is_reached() -> None:
    bench = restarted(f"alive: {P1}", f"alive: {P2}", f"failed: {P3}")
    assert tried(bench) == {address_of(1), address_of(2), address_of(3)}
    bench.hear(Alive(1, "p2", address_of(2), 8301, b"", VERSIONS))
    bench.hear(Dead(1, "p2", "p2"))
    bench.hear_serf(LeaveIntent(5, "p2"))
    assert tried(bench) == {address_of(1), address_of(3)}


def test_a_member_known_before_a_restart_is_not_retried_once_its_leave_intent_arrives() -> None:
    bench = restarted(f"alive: {P1}", f"failed: {P2}")
    bench.hear_serf(LeaveIntent(5, "p1"))
    bench.hear_serf(LeaveIntent(6, "p2"))
    assert bench.records[-2:] == ["not-alive: p1", "not-alive: p2"]
    assert tried(bench) == set()


def test_leave_intent_older_than_a_join_intent_does_not_stop_reconnect_attempts() -> None:
    bench = restarted(f"alive: {P1}")
    bench.hear_serf(JoinIntent(7, "p1"))
    bench.hear_serf(LeaveIntent(6, "p1"))
    assert tried(bench) == {address_of(1)}


def test_an_absent_member_is_given_up_after_the_reconnect_timeout() -> None:
    bench = restarted(f"alive: {P1}", f"failed: {P2}", reconnect_timeout=1000.0)
    assert tried(bench) == {address_of(1), address_of(2)}
    bench.advance(400.0)
    assert sorted(bench.records) == ["not-alive: p1", "not-alive: p2"]
    assert tried(bench) == set()


def test_an_address_that_a_live_member_of_another_name_has_is_not_retried() -> None:
    bench = restarted("alive: before 10.0.0.200:8301", "alive: old 10.0.0.1:8301", "alive: port 10.0.0.1:8302")
    bench.hear(Alive(1, "new", bytes(10) + b"\xff\xff" + address_of(1), 8301, b"", VERSIONS))
    targets = {target for _ in range(ROUNDS) if (target := bench.core.serf.reconnect_target()) is not None}
    assert {(target.name, target.port) for target in targets} == {("port", 8302)}


def test_restarted_member_does_not_reconnect_to_its_own_former_address() -> None:
    assert tried(restarted("alive: me 10.0.0.9:8301")) == set()


@pytest.mark.storage
def test_the_snapshot_keeps_failed_members_but_not_those_that_left() -> None:
    bench = restarted()
    bench.meet(1, 2)
    bench.forget()
    bench.hear(Dead(1, "p1", "p2"))
    assert bench.records == ["not-alive: p1", f"failed: {P1}"]
    bench.hear_serf(LeaveIntent(5, "p2"))
    bench.hear(Dead(1, "p2", "p2"))
    assert bench.records[2:] == ["not-alive: p2"]
    bench.hear_serf(LeaveIntent(6, "p1"))
    assert bench.records[3:] == ["not-alive: p1"], "an operator said that it will not come back"


@pytest.mark.storage
def test_the_snapshot_does_not_keep_reaped_members() -> None:
    bench = restarted(reconnect_timeout=50.0)
    bench.meet(1)
    bench.hear(Dead(1, "p1", "p2"))
    bench.forget()
    bench.advance(100.0)
    assert bench.records == ["not-alive: p1"]


def test_snapshot_replay_uses_the_last_record_of_each_member() -> None:
    lines = [f"alive: {P1}", f"failed: {P1}", f"failed: {P2}", f"alive: {P2}", f"failed: {P3}", "not-alive: p3"]
    assert replay(lines, False) == Restored({"p2": "10.0.0.2:8301"}, failed={"p1": "10.0.0.1:8301"}, gone={"p3"})
    assert replay([*lines, "leave"], False) == Restored({}, has_left=True)


def test_snapshot_fsyncs_member_records_but_not_clock_records() -> None:
    """If a crash lost the known members, gossip would stay split after a restart during a partition."""
    context = GossipContext(seeded_random(1))
    recorder = Recorder(context, Restored({}), 0)
    recorder.alive("p1", "10.0.0.1:8301")
    recorder.clock(9)
    recorder.failed("p1", "10.0.0.1:8301")
    recorder.event(9)
    recorder.gone("p1")
    recorder.gone("p1")
    records = [effect for effect in context.effects() if isinstance(effect, AppendToSnapshot)]
    assert [(record.lines[-1], record.sync) for record in records] == [
        (f"alive: {P1}", True), ("clock: 8", False), (f"failed: {P1}", True), ("event-clock: 9", False),
        ("not-alive: p1", True),
    ]  # fmt: skip


def test_compacted_snapshot_keeps_failed_members() -> None:
    context = GossipContext(seeded_random(1))
    recorder = Recorder(context, Restored({"p1": "10.0.0.1:8301"}, failed={"p2": "10.0.0.2:8301"}), 1 << 20)
    recorder.clock(9)
    (record,) = (effect for effect in context.effects() if isinstance(effect, AppendToSnapshot))
    assert record.rewrite
    assert replay(record.lines, False) == Restored({"p1": "10.0.0.1:8301"}, 8, failed={"p2": "10.0.0.2:8301"})


@pytest.mark.parametrize(
    ("text", "endpoint"),
    [
        ("10.0.0.1:8301", (address_of(1), 8301)),
        ("[::1]:1", (bytes(15) + b"\1", 1)),
        ("10.0.0.1:65535", (address_of(1), 65535)),
        ("10.0.0.1:65536", None),
        ("10.0.0.1:0", None),
        ("10.0.0.1:", None),
        ("host:8301", None),
        ("", None),
    ],
)
def test_parse_endpoint_accepts_only_an_ip_address_with_a_valid_port(
    text: str, endpoint: tuple[bytes, int] | None
) -> None:
    assert parse_endpoint(text) == endpoint


def test_new_snapshot_file_keeps_its_fsynced_records_after_a_power_cut() -> None:
    files, path = MemoryFiles(), Path("/data/serf/local.snapshot")
    file, _ = MemberSnapshotFile.open(path, files)
    file.append([f"alive: {P1}"], sync=True)
    file.append(["clock: 1"])
    files.crash()
    assert MemberSnapshotFile.open(path, files)[1] == [f"alive: {P1}"]
