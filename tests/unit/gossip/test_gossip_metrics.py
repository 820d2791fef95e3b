"""What the gossip core counts."""

from pyconsul.gossip.coordinate import VivaldiCoordinate
from tests.unit.gossip.harness import Bench


def test_repeated_alive_message_does_not_increment_the_metrics() -> None:
    bench = Bench()
    metrics = bench.core.context.metrics
    for _ in range(2):
        bench.meet(1, 2)
    assert metrics.alive.total == metrics.member_events["member-join"].total == 3, "two others, and itself"
    assert metrics.suspect.total == metrics.dead.total == metrics.degraded_probes.total == 0


def test_silent_members_increment_the_suspect_dead_and_degraded_probe_metrics() -> None:
    bench = Bench()
    metrics = bench.core.context.metrics
    bench.meet(1, 2, 3)
    bench.advance(120)
    assert metrics.suspect.total == metrics.dead.total == metrics.member_events["member-failed"].total == 3
    assert metrics.degraded_timeouts.total == 3, "nobody has confirmed a suspicion"
    probes = metrics.probes.summary()
    assert metrics.degraded_probes.total == probes.count - 1 and round(probes.min) == 1000


def test_a_probe_adjusts_the_coordinate_unless_its_ack_has_none_or_its_time_is_implausible() -> None:
    bench, payload = Bench(), VivaldiCoordinate().encode()
    metrics = bench.core.context.metrics
    bench.meet(1)
    for seconds, ack in ((0.1, payload), (0.1, b""), (99.0, payload)):
        bench.core.serf.ping_complete(bench.node("p1"), seconds, ack)
    count, moved_ms = metrics.adjustments.totals
    assert count == metrics.rejected_coordinates.total == 1 and 10 < moved_ms < 100
