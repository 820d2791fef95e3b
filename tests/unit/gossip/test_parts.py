"""The small parts: suspicion, awareness, queue, clock, coordinates, member snapshot, patterns, keyring."""

import math
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyconsul.errors import CallerError, ConfigError, CorruptionError, DecodeError, StorageError
from pyconsul.gossip.awareness import Awareness
from pyconsul.gossip.context import AppendToSnapshot, GossipContext
from pyconsul.gossip.coordinate import CoordinateClient, VivaldiCoordinate, decode_coordinate, distance
from pyconsul.gossip.keyring import Keyring, format_key, parse_key
from pyconsul.gossip.lamport import LamportClock
from pyconsul.gossip.pool.keyring_file import load_keyring, save_keyring
from pyconsul.gossip.pool.snapshot_file import MemberSnapshotFile
from pyconsul.gossip.queue import BroadcastQueue, retransmit_limit
from pyconsul.gossip.snapshot import Recorder, Restored, replay
from pyconsul.gossip.suspicion import Suspicion, bounds
from pyconsul.gossip.timings import LAN, WAN
from tests.support.seeds import seeded_random


@pytest.mark.parametrize(
    ("timings", "members", "expected"),
    [
        (LAN, 2, (0, 4.0, 24.0)),
        (LAN, 3, (0, 4.0, 24.0)),
        (LAN, 4, (2, 4.0, 24.0)),
        (LAN, 10, (2, 4.0, 24.0)),
        (LAN, 100, (2, 8.0, 48.0)),
        (LAN, 50, (2, 6.792, 40.752)),
        (WAN, 10, (4, 30.0, 180.0)),
    ],
)
def test_the_bounds_of_the_suspicion_timeout_follow_the_cluster_size(
    timings: object, members: int, expected: tuple[int, float, float]
) -> None:
    assert bounds(timings, members) == pytest.approx(expected)  # type: ignore[arg-type]


def test_independent_confirmations_shorten_the_suspicion_timeout() -> None:
    suspicion = Suspicion("a", 2, 4.0, 24.0, now=100.0)
    assert suspicion.deadline == 124.0
    assert not suspicion.confirm("a")
    assert suspicion.confirm("b") and not suspicion.confirm("b")
    assert suspicion.deadline == pytest.approx(111.381)
    assert suspicion.confirm("c") and not suspicion.confirm("d")
    assert suspicion.deadline == 104.0
    assert Suspicion("a", 0, 4.0, 24.0, now=0.0).deadline == 4.0


def test_local_health_awareness_score_is_clamped_to_its_range() -> None:
    awareness = Awareness(8)
    awareness.apply(-3)
    assert awareness.scale(1.0) == 1.0
    awareness.apply(100)
    assert (awareness.score, awareness.scale(1.0)) == (7, 8.0)


def test_a_lamport_clock_only_moves_forward() -> None:
    clock = LamportClock()
    clock.witness(0)
    assert clock.time == 1
    clock.witness(1)
    assert clock.time == 2
    clock.increment()
    clock.witness(2)
    assert clock.time == 3


@pytest.mark.parametrize(("members", "limit"), [(1, 4), (9, 4), (10, 8), (99, 8), (100, 12), (999, 12), (1000, 16)])
def test_the_retransmit_limit_follows_the_cluster_size(members: int, limit: int) -> None:
    assert retransmit_limit(4, members) == limit


def queue_of(members: int = 3) -> tuple[BroadcastQueue, list[int]]:
    finished: list[int] = []
    return BroadcastQueue(4, lambda: members, finished.append, size_max=10_000), finished


def test_broadcast_queue_drops_messages_beyond_its_byte_limit() -> None:
    queue, finished = queue_of()
    for number in range(30):
        queue.push(bytes(1000), token=number)
    assert (len(queue), queue.size) == (10, 10_000)
    assert len(finished) == 20


def test_broadcast_is_reported_finished_at_the_retransmit_limit() -> None:
    queue, finished = queue_of()
    queue.push(b"hello", token=5)
    assert [queue.fetch(2, 100) for _ in range(5)] == [[b"hello"]] * 4 + [[]]
    assert finished == [5] and len(queue) == 0


def test_queued_broadcast_is_replaced_by_a_newer_broadcast_with_the_same_name() -> None:
    queue, finished = queue_of()
    queue.push(b"old", "n", token=1)
    queue.push(b"new", "n")
    queue.push(b"event")
    queue.push(b"event")
    assert finished == [1]
    assert sorted(queue.fetch(2, 100)) == [b"event", b"event", b"new"]


def test_broadcast_queue_prefers_the_least_sent_then_the_longest_message_that_fits() -> None:
    queue, _ = queue_of()
    for message in (b"a" * 10, b"b" * 50, b"c" * 30, b"d" * 30):
        queue.push(message)
    assert queue.fetch(2, 45) == [b"d" * 30, b"a" * 10]
    assert queue.fetch(2, 200)[:2] == [b"b" * 50, b"c" * 30]


@given(st.lists(st.integers(1, 60), max_size=40), st.integers(0, 200), st.integers(1, 3))
def test_broadcast_fetch_fills_but_never_exceeds_the_size_limit(sizes: list[int], limit: int, overhead: int) -> None:
    queue, _ = queue_of()
    for index, size in enumerate(sizes):
        queue.push(bytes((index,)) * size)
    fetched = queue.fetch(overhead, limit)
    used = sum(len(message) + overhead for message in fetched)
    assert used <= limit
    left = sorted(sizes)
    for message in fetched:
        left.remove(len(message))
    assert not left or left[0] + overhead > limit - used


def test_pruning_the_broadcast_queue_drops_the_most_transmitted_message() -> None:
    queue, finished = queue_of()
    queue.push(b"sent", token=9)
    queue.fetch(2, 100)
    queue.push(b"fresh")
    assert queue.prune(1) == 1
    assert finished == [9] and queue.fetch(2, 100) == [b"fresh"]


# --- coordinates ------------------------------------------------------------------------------------------------------


def test_coordinate_distances_converge_to_the_observed_round_trip_times() -> None:
    """Three members in a line, 10 ms and 30 ms apart: estimates come close to the truth."""
    random = seeded_random(1)
    clients = [CoordinateClient(random) for _ in range(3)]
    truth = {(0, 1): 0.010, (1, 2): 0.020, (0, 2): 0.030}
    for _ in range(400):
        for (a, b), seconds in truth.items():
            clients[a].update(str(b), clients[b].coordinate, seconds)
            clients[b].update(str(a), clients[a].coordinate, seconds)
    for (a, b), seconds in truth.items():
        assert distance(clients[a].coordinate, clients[b].coordinate) == pytest.approx(seconds, rel=0.15)


def test_one_round_trip_sample_moves_a_coordinate_as_the_vivaldi_formula_prescribes() -> None:
    """From two fresh places: far = 2e-5, wrong = (0.1-2e-5)/0.1, weight 1/2."""
    client = CoordinateClient(seeded_random(1))
    client.update("n", VivaldiCoordinate(), 0.1)
    wrong = (0.1 - 2e-5) / 0.1
    assert client.coordinate.error == pytest.approx(min(1.5, 0.25 * 0.5 * wrong + 1.5 * 0.875))
    assert math.hypot(*client.coordinate.vector) == pytest.approx(0.125 * (0.1 - 2e-5), rel=1e-4)


@pytest.mark.parametrize("seconds", [-0.1, 10.1, math.nan, math.inf])
def test_impossible_round_trips_are_refused(seconds: float) -> None:
    client = CoordinateClient(seeded_random(1))
    with pytest.raises(DecodeError):
        client.update("n", VivaldiCoordinate(), seconds)
    assert client.coordinate == VivaldiCoordinate()


@pytest.mark.parametrize("far", [1e5, 1e6, 1e200, 1e308])
def test_local_coordinate_recovers_after_a_peer_reports_an_extremely_distant_one(far: float) -> None:
    client = CoordinateClient(seeded_random(1))
    client.update("liar", VivaldiCoordinate((far,) + (0.0,) * 7, error=0.1), 0.1)
    for _ in range(3000):
        client.update("honest", VivaldiCoordinate(error=0.1), 0.01)
    assert distance(client.coordinate, VivaldiCoordinate()) < 1.0


def test_coordinates_survive_encoding_and_decoding() -> None:
    coordinate = VivaldiCoordinate((0.1,) * 8, 0.5, -0.001, 0.002)
    assert decode_coordinate(coordinate.encode()) == coordinate
    assert decode_coordinate(b"") is None and decode_coordinate(b"\x02\x80") is None
    for bad in (VivaldiCoordinate((0.1,) * 7), VivaldiCoordinate(error=math.nan)):
        with pytest.raises(DecodeError):
            decode_coordinate(bad.encode())


# --- member snapshot --------------------------------------------------------------------------------------------------


def test_snapshot_replay_restores_members_clock_and_leave_and_skips_invalid_lines() -> None:
    lines = [
        "alive: a b 1.2.3.4:1",
        "alive: c [::1]:2",
        "not-alive: c",
        "clock: 7",
        "# x",
        "coordinate: {}",
        "nonsense",
    ]
    assert replay(lines, False) == Restored({"a b": "1.2.3.4:1"}, 7, gone={"c"})
    assert replay([*lines, "leave"], False) == Restored({}, has_left=True)
    assert replay([*lines, "leave"], True) == Restored({"a b": "1.2.3.4:1"}, 7, gone={"c"}, has_left=True)
    assert not replay([*lines, "leave", "alive: me 1.2.3.4:2"], False).has_left
    assert replay(["clock: -1", "clock: x", "alive: x"], False) == Restored({})


def test_snapshot_replay_ignores_truncated_addresses() -> None:
    """A power cut can damage lines. Resolving them as host names would delay the join of the valid addresses."""
    broken = [
        "\0" * 9,
        "10.0.0.\0" + ":8301",
        "10.0.0.2",
        "10.0.0:8301",
        ":8301",
        "10.0.0.2:",
        "10.0.0.2:999999",
        "host:1",
    ]
    assert replay([f"alive: x {address}" for address in broken], False) == Restored({})
    whole = {"a": "10.0.0.2:8301", "b": "[fd00::2]:8301"}
    assert replay([f"alive: {name} {address}" for name, address in whole.items()], False) == Restored(whole)


@given(st.lists(st.text(max_size=40)))
def test_snapshot_replay_does_not_raise_on_arbitrary_lines(lines: list[str]) -> None:
    replay(lines, False)


def test_member_snapshot_is_compacted_when_it_has_grown() -> None:
    context = GossipContext(seeded_random(1))
    recorder = Recorder(context, Restored({}), 0)
    recorder.alive("a", "1.2.3.4:1")
    for time in range(2, 20_000):
        recorder.clock(time)
    effects = context.effects()
    rewrites = [effect for effect in effects if isinstance(effect, AppendToSnapshot) and effect.rewrite]
    assert len(rewrites) >= 1
    last = max(index for index, effect in enumerate(effects) if isinstance(effect, AppendToSnapshot) and effect.rewrite)
    lines = [line for effect in effects[last:] if isinstance(effect, AppendToSnapshot) for line in effect.lines]
    assert replay(lines, False) == Restored({"a": "1.2.3.4:1"}, 19_998)


def test_member_snapshot_file_keeps_complete_lines_and_drops_a_torn_last_line(tmp_path: Path) -> None:
    path = tmp_path / "serf" / "local.snapshot"
    file, lines = MemberSnapshotFile.open(path)
    assert lines == []
    file.append(["alive: a 1.2.3.4:1", "clock: 1"], sync=True)
    file.close()
    with path.open("ab") as raw:
        raw.write(b"alive: tor")
    file, lines = MemberSnapshotFile.open(path)
    assert lines == ["alive: a 1.2.3.4:1", "clock: 1"]
    file.append(["clock: 22"])
    file.close()
    assert MemberSnapshotFile.open(path)[1] == ["alive: a 1.2.3.4:1", "clock: 1", "clock: 22"]
    file, _ = MemberSnapshotFile.open(path)
    file.rewrite(["clock: 9"])
    file.append(["clock: 10"])
    file.close()
    assert path.read_bytes() == b"clock: 9\nclock: 10\n"
    with pytest.raises(StorageError, match="closed"):
        file.append(["x"])


# --- keys -------------------------------------------------------------------------------------------------------------


def test_keyring_installs_and_switches_keys_but_refuses_a_short_key_or_removing_the_primary() -> None:
    ring = Keyring([b"a" * 16])
    ring.install(b"b" * 32)
    ring.install(b"b" * 32)
    ring.use(b"b" * 32)
    assert ring.keys == [b"b" * 32, b"a" * 16]
    ring.remove(b"c" * 16)
    with pytest.raises(CallerError, match="primary"):
        ring.remove(b"b" * 32)
    with pytest.raises(CallerError):
        ring.install(b"short")


@pytest.mark.parametrize("text", ["", "x", "AAAA", "=" * 24, format_key(bytes(33))])
def test_bad_keys_are_refused_without_showing_them(text: str) -> None:
    with pytest.raises(ConfigError) as caught:
        parse_key(text)
    assert text == "" or text not in str(caught.value)


def test_the_keyring_file_is_loaded_or_refused_without_showing_keys(tmp_path: Path) -> None:
    path = tmp_path / "serf" / "local.keyring"
    assert load_keyring(path) is None
    save_keyring(path, [bytes(16), bytes(range(32))])
    assert load_keyring(path) == [bytes(16), bytes(range(32))]
    assert path.stat().st_mode & 0o777 == 0o600
    path.write_text('["tooshort"]')
    with pytest.raises(ConfigError, match=r"local\.keyring"):
        load_keyring(path)
    path.write_text("[secret]")
    with pytest.raises(CorruptionError, match=r"is damaged \(at line 1, column 2\)") as caught:
        load_keyring(path)
    assert "'s'" not in str(caught.value)


def test_a_periodic_timer_without_work_has_no_deadline_and_resumes_in_its_phase():
    context, work, ran = GossipContext(seeded_random(1)), [], []
    context.every(2.0, lambda: ran.append(work.pop()), lambda: bool(work))
    first = context.deadline()
    context.enter(first)
    context.run_due()
    assert context.deadline() is None

    context.enter(first + 7)
    work.append("broadcast")
    assert context.deadline() == pytest.approx(first + 8)
    context.enter(context.deadline())
    context.run_due()
    assert ran == ["broadcast"]
