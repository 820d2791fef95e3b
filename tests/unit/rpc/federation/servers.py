"""A server of dc1 that forwards requests to one of dc2, and what of their responses can be compared."""

from __future__ import annotations

import json
import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

from pyconsul.api.app import App
from pyconsul.api.blocking import response_of
from pyconsul.gossip.member import ALIVE
from pyconsul.net.dial import Dialer
from pyconsul.net.http.request import Request
from pyconsul.net.http.response import Response, StreamedResponse
from pyconsul.rpc.federation.forward import DatacenterForwarder
from pyconsul.rpc.wire.router import WanRouter
from pyconsul.server.tags import ServerInfo
from pyconsul.system.clock import seeded_random
from pyconsul.testing.local_backend import LocalBackend, local_server, tokens_of
from tests.support.consul_port import served_port
from tests.support.permissions_table import with_ids

SECRET = "11111111-2222-3333-4444-555555555555"
_VOLATILE = re.compile(
    r'[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|\d{4}-\d\d-\d\dT[\d:.]+Z|(?<="Hash":")[^"]+|([0-9a-f]{2}:){19}..'
    r"|-----BEGIN[^\"]+|(?<=Number\":)\d+"
)
_OF_PYCONSUL = re.compile('"DataFormat":.*?,"PyconsulVersion":".*?",')
"""What Consul's methods do not report of servers."""


class Server:
    """Answers requests to its HTTP API. ``dc``: for another datacenter."""

    def __init__(self, app: App, dc: str = "") -> None:
        self.app, self.dc = app, dc
        self.ids: dict[str, str] = {}

    async def ask(self, method: str, target: str, data: bytes = b"") -> Response:
        target = with_ids(target, self.ids)
        if self.dc:
            target += f"{'&' if '?' in target else '?'}dc={self.dc}"
        request = Request(method.encode(), target.encode(), {b"x-consul-token": SECRET.encode()}, data, len(data))
        response = await response_of(self.app.handle(request))
        if isinstance(response, StreamedResponse):
            pieces = [piece async for piece in response.pieces if piece]
            if not response.is_json:
                return Response(response.status, b"".join(pieces), response.head)
            joined = pieces[0] if len(pieces) == 1 else b"[%b]" % b",".join(piece[1:-1] for piece in pieces)
            return Response(response.status, joined, response.head, True)
        return response


async def server_of(backend: LocalBackend) -> Server:
    return Server((await local_server(backend=backend)).app)


@asynccontextmanager
async def forwarding_to(remote: LocalBackend) -> AsyncIterator[Server]:
    """A server of dc1 that sends every request to ``remote``, through its RPC port."""
    local = LocalBackend(management_secret=SECRET)
    async with served_port(remote, await tokens_of(remote, SECRET)) as port:
        router = WanRouter("dc1", "server.{}.consul".format, Dialer(), seeded_random(1))
        router.update([ServerInfo("s.dc2", "", "dc2", "127.0.0.1", port.number, 0, False, False, "3", "1.16.1", ALIVE)])
        server = await server_of(local)
        server.dc, server.app.api.forward_dc = "dc2", DatacenterForwarder(router)
        yield server
        await router.stop()
        local.consensus.close()


def body_for(target: str, body: Any) -> bytes:
    if target.startswith("/v1/catalog/"):
        body = {**body, "Datacenter": "dc2"} if body else None  # there the query does not count
    return b"" if body is None else json.dumps(body).encode()


def comparable(response: Response) -> tuple[int, Any, list[str]]:
    """Without what differs between two servers with the same content, and which server reported an error."""
    body = _VOLATILE.sub("0", _OF_PYCONSUL.sub("", response.body.decode()))
    if response.status >= 400 and not response.is_json:
        return response.status, body.removeprefix("rpc error making call: "), []
    head = sorted(line for line in response.head.decode().splitlines() if line and "-Index" not in line)
    return response.status, json.loads(body) if response.is_json else body, head
