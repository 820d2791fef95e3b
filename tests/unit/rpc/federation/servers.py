"""A server of dc1 that forwards requests to one of dc2, and what of their responses can be compared."""

import json
import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

from pyconsul.gossip.member import ALIVE
from pyconsul.model.catalog import Coordinate
from pyconsul.net.dial import Dialer
from pyconsul.net.http.request import Request
from pyconsul.rpc.wire.router import WanRouter
from pyconsul.server.tags import ServerInfo
from pyconsul.testing.local_backend import LocalBackend
from tests.kit.memory import MemoryAgent, Reply
from tests.support.consul_port import port_of
from tests.support.permissions_table import with_ids
from tests.support.seeds import seeded_random

_VOLATILE = re.compile(
    r'[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|\d{4}-\d\d-\d\dT[\d:.]+Z|(?<="Hash":")[^"]+|([0-9a-f]{2}:){19}..'
    r"|-----BEGIN[^\"]+|(?<=Number\":)\d+"
    r'|(?<=Seconds":)[\d.e-]+|(?<="ResidentBytes":)\d+|(?<="Buffers":){.*?}'
)
_OF_PYCONSUL = re.compile('"DataFormat":.*?,"PyconsulVersion":".*?",')
"""What Consul's methods do not report of servers."""


class FederatedAgent(MemoryAgent):
    """Adds ``?dc=`` if ``dc`` is set, and replaces the placeholders of the permissions table by ``ids``."""

    def __init__(self, dc: str = "", **options: Any) -> None:
        super().__init__(**options)
        self.dc = dc
        self.ids: dict[str, str] = {}

    def request(self, method: str, target: Any, *more: Any, **options: Any) -> Request:
        target = with_ids(target, self.ids)
        if self.dc:
            target += f"{'&' if '?' in target else '?'}dc={self.dc}"
        return super().request(method, target, *more, **options)


async def server_of_dc2() -> FederatedAgent:
    """It writes a coordinate at once. After the usual delay, the indexes of other writes would depend on the time."""
    backend = LocalBackend(datacenter="dc2")
    gather = backend.agent.update_coordinate

    def write(coordinate: Coordinate) -> None:
        gather(coordinate)
        backend.agent.write_coordinates_now()

    backend.agent.update_coordinate = write
    return await FederatedAgent(backend=backend).with_acls()


@asynccontextmanager
async def forwarding_to(remote: MemoryAgent) -> AsyncIterator[FederatedAgent]:
    """A server of dc1 that sends every request to ``remote``, through its RPC port."""
    async with port_of(remote) as port:
        router = WanRouter("dc1", "server.{}.consul".format, Dialer(), seeded_random(1))
        router.update([ServerInfo("s.dc2", "", "dc2", "127.0.0.1", port.number, 0, False, False, "3", "1.16.1", ALIVE)])
        server = await FederatedAgent("dc2", wan_router=router).with_acls()
        try:
            yield server
        finally:
            await router.stop()
            server.close()


def body_for(target: str, body: Any) -> bytes:
    if target.startswith("/v1/catalog/"):
        body = {**body, "Datacenter": "dc2"} if body else None  # there the query does not count
    return b"" if body is None else json.dumps(body).encode()


def comparable(response: Reply) -> tuple[int, Any, list[str]]:
    """Without what differs between two servers with the same content, and which server reported an error."""
    body = _VOLATILE.sub("0", _OF_PYCONSUL.sub("", response.body.decode()))
    is_json = response.headers.get("Content-Type") == "application/json"
    if response.status >= 400 and not is_json:
        return response.status, body.removeprefix("rpc error making call: "), []
    head = sorted(f"{name}: {value}" for name, value in response.headers.items() if not name.endswith("-Index"))
    return response.status, json.loads(body) if is_json else body, head
