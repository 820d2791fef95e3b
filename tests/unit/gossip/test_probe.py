"""Probing (docs/design/gossip.md, "Probing"): direct, through others, by TCP; and serving the probes of others."""

import pytest

from pyconsul.gossip.coordinate import VivaldiCoordinate
from pyconsul.gossip.messages import (
    STATE_SUSPECT,
    Ack,
    Dead,
    IndirectPing,
    Nack,
    Ping,
    Suspect,
    UserMessage,
)
from pyconsul.gossip.timings import Timings
from tests.unit.gossip.harness import Bench, address_of

QUIET = Timings(push_pull_interval=0, gossip_interval=0)


def probing(*peers: int) -> tuple[Bench, Ping]:
    """A bench that has just sent a direct ping to ``p1``, the others having been suspected of nothing."""
    bench = Bench(QUIET)
    bench.meet(*peers)
    bench.forget()
    while not (pings := bench.sent(Ping)):
        bench.advance(0.01)
    address, ping = pings[0]
    assert address == address_of(int(ping.node[1:]))
    return bench, ping


def test_a_timely_ack_ends_the_probe() -> None:
    bench, ping = probing(1, 2, 3, 4)
    bench.core.swim.awareness.apply(3)
    bench.hear(Ack(ping.seq, VivaldiCoordinate().encode()))
    assert bench.core.swim.awareness.score == 2
    bench.forget()
    bench.advance(0.6)
    assert not bench.sent(IndirectPing) and not bench.streams
    assert ping.node in bench.core.serf.coordinates.others


def test_direct_ping_timeout_triggers_indirect_pings_and_a_tcp_ping() -> None:
    bench, ping = probing(1, 2, 3, 4, 5)
    bench.advance(0.49)
    assert not bench.sent(IndirectPing)
    bench.advance(0.02)
    requests = bench.sent(IndirectPing)
    assert len(requests) == 3
    assert all(request.node == ping.node and request.seq == ping.seq and request.nack for _, request in requests)
    assert address_of(int(ping.node[1:])) not in {address for address, _ in requests}
    assert [stream.message for stream in bench.streams] == [ping.encode()]


def test_a_relayed_ack_prevents_a_suspicion_and_updates_no_coordinate() -> None:
    bench, ping = probing(1, 2, 3)
    bench.advance(0.6)
    bench.hear(Ack(ping.seq), source=2)
    bench.advance(1.0)
    assert bench.node(ping.node).alive
    assert ping.node not in bench.core.serf.coordinates.others


def test_an_ack_over_tcp_prevents_a_suspicion() -> None:
    bench, ping = probing(1, 2, 3)
    bench.advance(0.6)
    bench.core.stream_reply(bench.now, bench.streams[0].id, Ack(ping.seq))
    bench.advance(0.41)
    assert bench.node(ping.node).alive


def test_probe_with_nacks_but_no_ack_suspects_the_target_without_lowering_local_health() -> None:
    bench, ping = probing(1, 2, 3)
    bench.advance(0.6)
    bench.hear(Nack(ping.seq), source=2)
    bench.hear(Nack(ping.seq), source=3)
    bench.advance(0.41)
    assert bench.node(ping.node).state == STATE_SUSPECT
    assert bench.core.swim.awareness.score == 0, "both helpers said that they could not reach it: not our fault"


def test_missing_nacks_lower_the_local_health() -> None:
    bench, ping = probing(1, 2, 3, 4)
    bench.advance(0.6)
    bench.hear(Nack(ping.seq), source=2)
    bench.advance(0.41)
    assert bench.node(ping.node).state == STATE_SUSPECT
    assert bench.core.swim.awareness.score == 2


def test_a_failed_probe_without_relays_lowers_the_local_health_by_one() -> None:
    bench, ping = probing(1)
    bench.advance(1.01)
    assert bench.node(ping.node).state == STATE_SUSPECT
    assert bench.core.swim.awareness.score == 1


def test_probe_of_a_suspect_member_includes_the_suspect_message() -> None:
    bench = Bench(QUIET)
    bench.meet(1)
    bench.hear(Suspect(1, "p1", "p9"))
    bench.forget()
    bench.advance(2.1)
    assert bench.sent(Ping)
    assert [claim.sender for _, claim in bench.sent(Suspect)][:1] == ["me"]


def test_ack_with_an_unknown_sequence_number_is_ignored() -> None:
    bench, ping = probing(1, 2)
    bench.hear(Ack(ping.seq + 1000), Nack(ping.seq + 1000))
    bench.advance(1.01)
    assert bench.node(ping.node).state == STATE_SUSPECT


def test_probe_takes_longer_to_fail_when_local_health_is_degraded() -> None:
    bench = Bench(QUIET)
    bench.meet(1)
    bench.core.swim.awareness.apply(2)
    bench.forget()
    while not bench.sent(Ping):
        bench.advance(0.01)
    bench.advance(2.9)
    assert bench.node("p1").alive
    bench.advance(0.2)
    assert bench.node("p1").state == STATE_SUSPECT


@pytest.mark.parametrize(
    ("ping", "destination"),
    [
        (Ping("me", 9, address_of(1), "p1", 8301), 1),
        (Ping("me", 9), 5),
        (Ping("", 9), 5),
        (Ping("somebody else", 9), None),
    ],
)
def test_an_ack_goes_to_the_source_address_in_the_ping(bench: Bench, ping: Ping, destination: int | None) -> None:
    bench.forget()
    bench.hear(ping, source=5)
    acks = bench.sent(Ack)
    if destination is None:
        assert not acks
    else:
        assert [(address, ack.seq) for address, ack in acks] == [(address_of(destination), 9)]
        assert acks[0][1].payload == bench.core.serf.coordinates.own.encode()


def request(nack: bool) -> IndirectPing:
    return IndirectPing(77, address_of(2), 8301, "p2", nack, address_of(1), "p1", 8301)


def test_indirect_ping_relays_the_targets_ack_to_the_requester(bench: Bench) -> None:
    bench.forget()
    bench.hear(request(nack=True))
    ((address, ping),) = [(address, ping) for address, ping in bench.sent(Ping) if ping.node == "p2"]
    assert (address, ping.source_node) == (address_of(2), "me")
    bench.hear(Ack(ping.seq, b"\1\x80"), source=2)
    assert bench.sent(Ack) == [(address_of(1), Ack(77, b""))]
    bench.advance(1.0)
    assert not bench.sent(Nack)


@pytest.mark.parametrize("nack", [True, False])
def test_unanswered_indirect_ping_sends_a_nack_only_if_requested(bench: Bench, nack: bool) -> None:
    bench.forget()
    bench.hear(request(nack))
    bench.advance(0.49)
    assert not bench.sent(Nack)
    bench.advance(0.02)
    assert bench.sent(Nack) == ([(address_of(1), Nack(77))] if nack else [])
    assert not bench.sent(Ack)


def test_number_of_indirect_pings_in_flight_is_bounded(bench: Bench) -> None:
    bench.forget()
    for _ in range(1100):
        bench.hear(request(nack=False))
    assert len([ping for _, ping in bench.sent(Ping)]) <= 1024
    bench.advance(0.6)
    bench.forget()
    bench.hear(request(nack=False))
    assert bench.sent(Ping)


def test_tcp_ping_is_acked_only_if_addressed_to_the_local_node(bench: Bench) -> None:
    assert bench.core.serve(bench.now, Ping("me", 4)) == Ack(4).encode()
    assert bench.core.serve(bench.now, Ping("other", 4)) is None


def test_broadcasts_are_piggybacked_only_on_acks_to_known_members(bench: Bench) -> None:
    bench.meet(1)
    bench.core.serf.fire_event("hello", b"")
    bench.forget()
    bench.hear(Ping("me", 1, address_of(2), "p2", 8301), source=2)
    assert bench.sent(Ack) and not bench.sent(UserMessage)
    bench.hear(Ping("me", 1, address_of(1), "p1", 8301))
    assert bench.sent(UserMessage)


def test_every_member_is_probed_once_per_round() -> None:
    bench = Bench(QUIET)
    bench.meet(*range(1, 9))
    probed: list[str] = []
    for _ in range(60):
        bench.forget()
        bench.advance(0.25)
        for _, ping in bench.sent(Ping):
            probed.append(ping.node)
            bench.hear(Ack(ping.seq))
    assert len(set(probed[:8])) == 8
    assert len(probed) >= 10


def test_ping_from_a_dead_member_is_answered_with_its_dead_message(bench: Bench) -> None:
    bench.meet(1)
    bench.hear(Dead(1, "p1", "p9"))
    bench.forget()
    bench.hear(Ping("me", 77, address_of(1), "p1", 8301))
    assert [message.seq for _, message in bench.sent(Ack)] == [77]
    assert bench.sent(Dead) == [(address_of(1), Dead(1, "p1", "me"))]
    bench.meet(1, incarnation=2)
    bench.forget()
    bench.hear(Ping("me", 78, address_of(1), "p1", 8301))
    assert bench.sent(Dead) == []
