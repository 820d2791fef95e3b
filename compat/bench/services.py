"""A catalog of equally large services that benchmarks register, and the rows for one of 20,000 instances."""

import asyncio
import contextlib
import http.client
import json
import re
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from compat.bench import load
from compat.bench.peers import Peer, PeerProcess
from compat.bench.settings import Settings, Values

CONNECTIONS = 16
CHANGES_PER_SECOND = 50
EACH_SCRIPT = """
local n = 0
request = function()
  n = n + 1
  return wrk.format("GET", string.format("/v1/health/service/app%d?passing", n % {count}))
end
"""


class Sizes:
    """Instances are spread evenly over the services, ``each`` on every node."""

    def __init__(self, nodes: int, each: int, services: int) -> None:
        self.nodes = nodes
        self.each = each
        self.services = services

    def registration(self, number: int, status: str = "passing") -> tuple[str, bytes]:
        """The request that registers an instance with its node and its check."""
        node, name = number // self.each, f"app{number % self.services}"
        id_, tags = f"{name}-{number}", ["http", f"v{node % 2}"]
        body = {
            "Node": f"node{node}",
            "Address": f"10.{node // 62500}.{node // 250 % 250}.{node % 250 + 1}",
            "Service": {"ID": id_, "Service": name, "Port": 8000 + number % self.each, "Tags": tags},
            "Check": {"CheckID": id_, "Name": name, "ServiceID": id_, "Status": status},
        }
        return "/v1/catalog/register", json.dumps(body).encode()

    def register(self, server: PeerProcess) -> None:
        asyncio.run(load.put_all(server, self.nodes * self.each, self.registration))

    @contextlib.contextmanager
    def changing(
        self, server: PeerProcess, per_second: int = CHANGES_PER_SECOND, statuses: tuple[str, ...] = ("warning",)
    ) -> Iterator[None]:
        """Meanwhile, one check after the other goes through these statuses."""
        over = threading.Event()

        def change() -> None:
            connection = http.client.HTTPConnection(server.address, server.http_port)
            begin, count = time.monotonic(), 0
            while not over.wait(max(0.0, begin + count / per_second - time.monotonic())):
                check, step = divmod(count, len(statuses))
                path, body = self.registration(check * 7919 % (self.nodes * self.each), statuses[step])
                server.call("PUT", path, json.loads(body), on=connection)
                count += 1

        with ThreadPoolExecutor(1) as thread:
            changes = thread.submit(change)
            try:
                yield
            finally:
                over.set()
            changes.result()


def many_nodes(peer: Peer, settings: Settings) -> Values:
    if peer.name == "etcd":
        return {}
    values: Values = {}
    sizes = Sizes(50, 4, 5) if settings.tiny else Sizes(5000, 4, 500)
    with peer.running(1) as (server,):
        sizes.register(server)
        values["many memory"] = server.rss_bytes()
        with sizes.changing(server):
            script = EACH_SCRIPT.format(count=sizes.services)
            values["many healthy"] = load.http_rate(server, "/", CONNECTIONS, settings.seconds, script).per_second
            for kind, name, count in (
                ("A", "app{}.service.consul A", sizes.services),
                ("SRV", "app{}.service.consul SRV", sizes.services),
                ("node", "node{}.node.consul A", sizes.nodes),
            ):
                questions = [name.format(number) for number in range(count)]
                values[f"many dns {kind}"] = load.dns_rate(server, questions, settings.seconds)
        begin = time.monotonic()
        server.request("GET", "/v1/snapshot", timeout=60.0)
        values["many snapshot"] = time.monotonic() - begin
        if peer.name == "pyconsul":
            blocks = re.findall(r"event loop was blocked: ms=(\d+)", server.log.read_text(encoding="utf-8"))
            values["many block"] = max(map(int, blocks), default=0) / 1000
        server.kill()
        begin = time.monotonic()
        server.start()
        peer.wait_for_write(server)
        values["many start"] = time.monotonic() - begin
    return values
