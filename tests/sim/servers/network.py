"""What lies between the servers: it loses, delays, doubles and cuts off, whatever they send each other."""

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any

from pyconsul.errors import RpcError
from pyconsul.net.method import Method
from pyconsul.net.rpc import RpcFailure
from tests.sim.runtime import IO

if TYPE_CHECKING:
    from tests.sim.servers.cluster import ServerSimulation
    from tests.sim.servers.node import Node

Answered = Callable[[RpcFailure | RpcError | None, bytes], None]


class Network:
    """``blocked``: pairs of names (from, to) between which nothing arrives. ``late``: pairs between which all that
    sockets send takes so many seconds longer. ``rates``: pairs whose streams share so many bytes per second."""

    def __init__(self, cluster: ServerSimulation) -> None:
        self.runtime = cluster.runtime
        self.checker = cluster.checker
        self.setting = cluster.setting
        self.blocked: set[tuple[str, str]] = set()
        self.late: dict[tuple[str, str], float] = {}
        self.rates: dict[tuple[str, str], float] = {}
        self.closed: set[tuple[str, str, int]] = set()
        """From, to and TCP port of the connections that a firewall drops, or with ``rejects`` refuses."""
        self.rejects = False
        self._busy_until: dict[tuple[str, str], float] = {}
        self.by_host = {each.host: each for each in cluster.nodes.values()}
        self.by_address = {each.address: each for each in cluster.nodes.values()}

    def delay(self) -> float:
        delay = self.runtime.random.uniform(0.0001, self.setting.slow_network)
        if self.setting.loss and self.runtime.chance(0.01):
            delay += self.runtime.random.uniform(0, 0.6)
            self.checker.count("late message")
        return delay

    def cut(self, sender: Node, target: Node) -> bool:
        return (sender.name, target.name) in self.blocked

    def close_port(self, port: int, links: set[tuple[str, str]], rejects: bool = False) -> None:
        """Replaces the rules of the firewall, which also resets the connections that they forbid."""
        self.closed, self.rejects = {(*link, port) for link in links}, rejects
        for node in self.by_host.values():
            for stream in list(node.sockets.streams) if node.process is not None else ():
                if (node.name, stream.peer.sockets.owner.name, stream.remote[1]) in self.closed:
                    self.runtime.push(0.0, IO, partial(stream.abort, ConnectionResetError()), node.process)

    def lateness(self, sender: Node, target: Node) -> float:
        return self.late.get((sender.name, target.name), 0.0)

    def is_thin(self, sender: Node, target: Node) -> bool:
        return (sender.name, target.name) in self.rates

    def transmit(self, sender: Node, target: Node, size: int, arrive: Callable[[], None]) -> None:
        """Over a thin link, after what already waits for it."""
        link, now = (sender.name, target.name), self.runtime.now
        self._busy_until[link] = max(now, self._busy_until.get(link, now)) + size / self.rates[link]
        self.runtime.push(self._busy_until[link] - now, IO, arrive)

    def copies(self) -> int:
        """How many times a message comes out of the network's other end: usually once."""
        setting, runtime = self.setting, self.runtime
        sent = 2 if setting.duplication and runtime.chance(setting.duplication) else 1
        if sent == 2:
            self.checker.count("doubled message")
        return sent

    def lost(self) -> bool:
        if self.setting.loss and self.runtime.chance(self.setting.loss):
            self.checker.count("lost message")
            return True
        return False

    def send(self, sender: Node, address: str, payload: bytes) -> None:
        """A message of Raft."""
        target = self.by_address.get(address)
        if target is None or sender.server is None:
            return
        for _ in range(self.copies()):
            if not self.lost():
                self.runtime.push(self.delay(), IO, partial(self._arrive, sender, target, payload))

    def _arrive(self, sender: Node, target: Node, payload: bytes) -> None:
        if self.cut(sender, target) or target.process is None or target.server is None or target.on_payloads is None:
            self.checker.count("message cut off")
            return
        process, receive = target.process, target.on_payloads
        self.runtime.push(0.0, IO, lambda: receive([payload]), process)

    def call(self, caller: Node, address: str, method: Method[Any, Any], argument: Any, done: Answered) -> None:
        """A request between servers. Its connection may not come about, or be lost at any moment."""
        runtime = self.runtime
        target = self.by_address[address]
        process = caller.process
        assert process is not None

        def answer(delay: float, failure: RpcFailure | RpcError | None, result: bytes = b"") -> None:
            runtime.push(delay, IO, lambda: done(failure, result), process)

        def arrive() -> None:
            if self.cut(caller, target) or not target.running:
                answer(runtime.random.uniform(0.001, 0.3), RpcError("connection refused", sent=False))
                return
            server = target.server
            assert server is not None
            handler = server.connections.rpc.handlers[method.name]  # type: ignore[attr-defined]
            life = target.process

            def reply(failure: RpcFailure | None, result: bytes) -> None:
                if self.cut(target, caller):
                    return
                answer(self.delay(), failure, result)

            runtime.push(0.0, IO, lambda: handler(argument, reply), life)
            # The connection breaks when the other side dies or is cut off for long.
            answer(runtime.random.uniform(1.0, 3.0), RpcError("connection lost", sent=True))

        runtime.push(self.delay(), IO, arrive)
