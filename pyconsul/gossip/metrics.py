"""The counters and samples of one gossip pool."""

from pyconsul.telemetry import names
from pyconsul.telemetry.metrics import Count, Metrics, Sample


class GossipMetrics:
    """The metrics of one pool, whose ``network`` is ``lan`` or ``wan``. Without ``metrics``, none is exported."""

    def __init__(self, metrics: Metrics | None = None, network: str = "lan") -> None:
        def count(metric: names.Metric) -> Count:
            return Count() if metrics is None else metrics.count(metric, network)

        def sample(metric: names.Metric) -> Sample:
            return Sample() if metrics is None else metrics.sample(metric, network)

        self.member_events = {
            "member-join": count(names.MEMBER_JOIN),
            "member-failed": count(names.MEMBER_FAILED),
            "member-leave": count(names.MEMBER_LEFT),
            "member-update": count(names.MEMBER_UPDATE),
        }
        self.flaps, self.user_events = count(names.MEMBER_FLAP), count(names.SERF_EVENTS)
        self.serf_received, self.serf_sent = sample(names.SERF_RECEIVED), sample(names.SERF_SENT)
        self.appends, self.compactions = sample(names.SERF_APPEND), sample(names.SERF_COMPACT)
        self.rounds, self.probes = sample(names.GOSSIP_ROUND), sample(names.PROBE)
        self.adjustments = sample(names.COORDINATE_ADJUSTMENT)
        self.rejected_coordinates = count(names.COORDINATE_REJECTED)
        self.push_pulls = sample(names.PUSH_PULL)
        self.degraded_probes, self.degraded_timeouts = count(names.DEGRADED_PROBE), count(names.DEGRADED_TIMEOUT)
        self.alive, self.suspect = count(names.CLAIMS_ALIVE), count(names.CLAIMS_SUSPECT)
        self.dead = count(names.CLAIMS_DEAD)
        self.tcp_accepts, self.tcp_connects = count(names.TCP_ACCEPT), count(names.TCP_CONNECT)
        self.tcp_sent = count(names.TCP_SENT)
        self.udp_sent, self.udp_received = count(names.UDP_SENT), count(names.UDP_RECEIVED)
