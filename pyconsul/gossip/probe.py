"""Failure detection: pings one member at a time, then tries indirect pings and TCP, then suspects it.

Source: SWIM section 3.1, Lifeguard's nacks, and docs/design/gossip.md, "Probing".
"""

from pyconsul.gossip.context import GossipContext, OpenStream, Timer
from pyconsul.gossip.member import NAME_MAX, SwimNode
from pyconsul.gossip.messages import Ack, Dead, IndirectPing, Nack, Ping, Suspect
from pyconsul.gossip.swim import LOGGER, Swim
from pyconsul.system.limits import limit_reached

PENDING_RELAYS_MAX = 1024
"""The maximum number of open probes on behalf of other members. Further ones are not relayed."""


class _Probe:
    """The probe in progress. ``direct``: the direct ping has not timed out yet."""

    __slots__ = (
        "deadline",
        "direct",
        "nacks_expected",
        "nacks_missing",
        "ping",
        "seq",
        "start",
        "stream",
        "target",
        "tcp_ok",
    )

    def __init__(self, target: SwimNode, ping: Ping, start: float, deadline: float) -> None:
        self.target = target
        self.ping = ping
        self.seq = ping.seq
        self.start = start
        self.deadline = deadline
        self.direct = True
        self.nacks_expected = 0
        self.nacks_missing = 0
        self.stream: int | None = None
        self.tcp_ok = False


class _Relay:
    """An indirect ping that this member sends on a peer's behalf."""

    __slots__ = ("address", "name", "port", "seq", "timer")

    def __init__(self, seq: int, name: str, address: bytes, port: int, timer: Timer) -> None:
        self.seq = seq
        self.name = name
        self.address = address
        self.port = port
        self.timer = timer


class Prober:
    """SWIM's failure detector. It probes the other members in turn, and answers and relays their pings."""

    def __init__(self, swim: Swim) -> None:
        self._swim = swim
        self._context: GossipContext = swim.context
        self._timings = swim.timings
        self._seq = 0
        self._index = 0
        self._probe: _Probe | None = None
        self._relays: dict[int, _Relay] = {}

    def _next_seq(self) -> int:
        self._seq = (self._seq + 1) & 0xFFFFFFFF
        return self._seq

    # --- our own probes ----------------------------------------------------------------------------------------

    def tick(self) -> None:
        """Begins the next probe, unless one is in progress: probes last longer while this member is unhealthy."""
        if self._probe is not None:
            return
        target = self._next_target()
        if target is not None:
            self._begin(target)

    def _next_target(self) -> SwimNode | None:
        swim = self._swim
        for _ in range(len(swim.order)):
            if self._index >= len(swim.order):
                swim.forget_gone()
                self._context.random.shuffle(swim.order)
                self._index = 0
                continue
            node = swim.order[self._index]
            self._index += 1
            if node.name != swim.me and not node.gone:
                return node
        return None

    def _begin(self, target: SwimNode) -> None:
        swim, context = self._swim, self._context
        config = swim.config
        interval = swim.awareness.scale(self._timings.probe_interval)
        ping = Ping(target.name, self._next_seq(), config.address, config.name, config.port)
        probe = _Probe(target, ping, context.now, context.now + interval)
        # The timers are set before anything can raise, because a probe that never finishes would block all later ones.
        context.after(self._timings.probe_timeout, lambda: self._probe_indirectly(probe))
        context.after(interval, lambda: self._finish(probe))
        self._probe = probe
        context.metrics.degraded_probes.total += interval > self._timings.probe_interval
        if target.suspect:
            # The suspect message is piggybacked, so that a live target refutes it at once.
            accusation = Suspect(target.incarnation, target.name, swim.me).encode()
            swim.send(target.address, target.port, [ping.encode(), accusation], crc=target.protocol_max >= 5)
        else:
            swim.send_with_gossip(target.address, target.port, ping.encode())

    def _probe_indirectly(self, probe: _Probe) -> None:
        """Pings the target through other members and over TCP, if the direct ping has not been acked in time."""
        if self._probe is not probe:
            return
        probe.direct = False
        swim, target = self._swim, probe.target
        config = swim.config
        for helper in swim.random_nodes(
            self._timings.indirect_checks, lambda node: node.alive and node.name != target.name
        ):
            nack = helper.protocol_max >= 4
            request = IndirectPing(
                probe.seq, target.address, target.port, target.name, nack, config.address, config.name, config.port
            )
            probe.nacks_expected += nack
            swim.send_with_gossip(helper.address, helper.port, request.encode())
        probe.nacks_missing = probe.nacks_expected
        if target.protocol_max >= 3:
            probe.stream = self._context.token()
            message = probe.ping.encode()
            self._context.emit(OpenStream(probe.stream, target.address, target.port, message, probe.deadline))

    def _finish(self, probe: _Probe) -> None:
        """Ends a probe that has got no UDP ack, and suspects the target unless it has answered over TCP."""
        if self._probe is not probe:
            return
        self._end(probe)
        swim, target = self._swim, probe.target
        if probe.tcp_ok:
            self._context.warn(
                LOGGER,
                f"memberlist: Was able to connect to {target.name} over TCP but UDP probes failed, "
                "network may be misconfigured",
            )
            swim.awareness.apply(-1)
            return
        swim.awareness.apply(probe.nacks_missing if probe.nacks_expected else 1)
        if target.gone:
            return
        self._context.info(LOGGER, f"memberlist: Suspect {target.name} has failed, no acks received")
        swim.suspect(Suspect(target.incarnation, target.name, swim.me))

    def _end(self, probe: _Probe) -> None:
        self._probe = None
        self._context.metrics.probes.add((self._context.now - probe.start) * 1000)

    def ack(self, ack: Ack) -> None:
        probe = self._probe
        if probe is not None and ack.seq == probe.seq:
            self._end(probe)
            self._swim.awareness.apply(-1)
            if probe.direct:
                self._swim.delegate.ping_complete(probe.target, self._context.now - probe.start, ack.payload)
            return
        relay = self._relays.pop(ack.seq, None)
        if relay is not None:
            relay.timer.cancel()
            self._swim.send_to(relay.name, relay.address, relay.port, Ack(relay.seq).encode())

    def nack(self, nack: Nack) -> None:
        probe = self._probe
        if probe is not None and nack.seq == probe.seq and probe.nacks_missing > 0:
            probe.nacks_missing -= 1

    def stream_reply(self, stream: int, ack: object) -> bool:
        """Handles the reply to a TCP ping. Returns whether the stream belongs to the probe in progress."""
        probe = self._probe
        if probe is None or probe.stream != stream:
            return False
        probe.tcp_ok = isinstance(ack, Ack) and ack.seq == probe.seq
        return True

    # --- probes of others --------------------------------------------------------------------------------------

    def ping(self, ping: Ping, source: tuple[bytes, int]) -> None:
        swim = self._swim
        if ping.node and ping.node != swim.me:
            self._context.warn(LOGGER, f"memberlist: Got ping for unexpected node '{ping.node}'")
            return
        address, port = source
        if ping.source_address and ping.source_port:
            address, port = ping.source_address, ping.source_port
        ack = Ack(ping.seq, swim.delegate.ack_payload()).encode()
        node = swim.nodes.get(ping.source_node)
        if node is not None and node.dead and (node.address, node.port) == (address, port):
            # The sender is alive, but does not know that it was declared dead. Telling it lets it refute that.
            accusation = Dead(node.incarnation, node.name, swim.me).encode()
            swim.send(address, port, [ack, accusation], crc=node.protocol_max >= 5)
            return
        swim.send_to(ping.source_node, address, port, ack)

    def indirect_ping(self, request: IndirectPing, source: tuple[bytes, int]) -> None:
        swim = self._swim
        config = swim.config
        if full := len(self._relays) >= PENDING_RELAYS_MAX:
            limit_reached("gossip.indirect_probes", PENDING_RELAYS_MAX, "further ones are not relayed")
        if full or len(request.target) not in (4, 16) or len(request.node) > NAME_MAX:
            return
        address, port = source
        if request.source_address and request.source_port:
            address, port = request.source_address, request.source_port
        seq = self._next_seq()

        def expire() -> None:
            self._relays.pop(seq, None)
            if request.nack:
                swim.send_to(request.source_node, address, port, Nack(request.seq).encode())

        timer = self._context.after(self._timings.probe_timeout, expire)
        self._relays[seq] = _Relay(request.seq, request.source_node[:NAME_MAX], address, port, timer)
        ping = Ping(request.node, seq, config.address, config.name, config.port)
        swim.send_to(request.node, request.target, request.port or config.port, ping.encode())
