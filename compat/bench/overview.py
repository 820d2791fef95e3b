"""The rows of "Straight at the servers" in README.md."""

import time
from collections.abc import Callable, Iterator

from compat.bench import load
from compat.bench.frequent import HANDSHAKES_AT_ONCE
from compat.bench.peers import Peer, PeerProcess
from compat.bench.services import CONNECTIONS, Sizes
from compat.bench.settings import Settings, Values

Loads = dict[str, Callable[[], float] | None]
"""By row name. None: the peer has no such thing."""


def overview(peer: Peer, settings: Settings) -> Iterator[Values]:
    """The peers run side by side, in turns of one second."""
    peer.with_https = True
    with peer.running(1) as (server,):
        yield {}  # the others start
        yield from _in_turns(_of_one_server(peer, server, settings), settings)
    peer.with_https = False
    peer.folder /= "three"
    begin = time.monotonic()
    with peer.running(3):
        yield {"start 3": time.monotonic() - begin}
        yield from _in_turns(_of_three_servers(peer, settings), settings)


def _in_turns(loads: Loads, settings: Settings) -> Iterator[Values]:
    for name, measure in loads.items():
        for _ in range(int(settings.seconds)):
            yield {name: measure()} if measure else {}


def _of_one_server(peer: Peer, server: PeerProcess, settings: Settings) -> Loads:
    connections, default = settings.connections, peer.modes["default"]
    server.request("PUT", peer.key_path("one"), peer.put_body(b"v" * 100))
    of_keys: Loads = {
        "1 GET": lambda: load.get_rate(peer, server, "one", default, connections, 1).checked(),
        "1 PUT": lambda: load.put_rate(peer, server, connections, 1).checked(),
        "1 PUT 1 conn": lambda: load.put_rate(peer, server, 1, 1).checked(),
        "wake": lambda: load.wake(peer, server, settings.watchers).latency,
    }
    health = "/v1/health/service/app1?passing"
    others: Loads = {
        "catalog healthy": lambda: load.http_rate(server, health, CONNECTIONS, 1).checked(),
        "dns A": lambda: load.dns_rate(server, ["app1.service.consul A"], 1),
        "each handshake": lambda: load.handshake_rate(server, "/v1/kv/one", HANDSHAKES_AT_ONCE, 1).checked(),
    }
    if peer.name == "etcd":
        return of_keys | dict.fromkeys(others)
    Sizes(nodes=10 if settings.tiny else 100, each=2, services=2).register(server)
    return of_keys | others


def _of_three_servers(peer: Peer, settings: Settings) -> Loads:
    connections, default = settings.connections, peer.modes["default"]
    leader, follower = peer.leader_and_follower()
    leader.request("PUT", peer.key_path("one"), peer.put_body(b"v" * 100))
    return {
        "3 PUT leader": lambda: load.put_rate(peer, leader, connections, 1).checked(),
        "3 GET default follower": lambda: load.get_rate(peer, follower, "one", default, connections, 1).checked(),
    }
