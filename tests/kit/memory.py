"""An agent in memory: the real handlers over a real state store, without sockets, Raft or a disk.

    agent = MemoryAgent(agent_config(limits={"kv_max_value_size": 9}))    # needs a running event loop
    await agent.ask("PUT", "/v1/kv/a", {"any": "JSON"})                   # asserts the status, returns the JSON
    reply = await agent.fetch("GET", "/v1/kv/a")                          # status, body and headers
    blocked = agent.begin("GET", f"/v1/kv/a?index={index_of(reply)}")     # later: await reply_of(blocked)

    agent = await MemoryAgent().with_acls()                               # requests now carry MANAGEMENT by default
    token = await agent.create_token('key "a" { policy = "read" }')
    await agent.ask("GET", "/v1/kv/b", status=403, token=token["SecretID"])

The same state is reached as a client agent does (``forward``), by Consul's RPC (``call``) and by DNS (``dns``).
Tests construct no ``Api``, ``App`` or ``ForwardedHttp`` themselves, and read headers only with ``headers_of``.
"""

import asyncio
import logging
from collections.abc import Awaitable, Iterable, Mapping
from functools import cached_property
from typing import Any, NamedTuple, Self

import msgpack

from pyconsul.acl.resolver import Resolver
from pyconsul.api.app import App
from pyconsul.api.blocking import buffered, response_of
from pyconsul.api.context import Api
from pyconsul.api.endpoint import Route
from pyconsul.api.feed.publisher import Publisher
from pyconsul.api.routes import ROUTES
from pyconsul.codec import json
from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.dns.backend import LocalDnsBackend
from pyconsul.dns.responder import DnsMetrics, Responder
from pyconsul.local.events import EventBuffer
from pyconsul.net.http.request import Request
from pyconsul.net.http.response import Answer, Response
from pyconsul.rpc.consul.accounting import operation_of
from pyconsul.rpc.consul.dispatch import CallHandler, RpcDispatcher
from pyconsul.rpc.consul.endpoints import RpcEndpoints
from pyconsul.rpc.federation.forward import DatacenterForwarder
from pyconsul.rpc.forwarding.client_side import ClientRpc
from pyconsul.rpc.forwarding.http_messages import CLIENT_HEADER, HttpAnswer, HttpCall
from pyconsul.rpc.forwarding.http_service import HttpService
from pyconsul.rpc.forwarding.routes import client_routes
from pyconsul.rpc.forwarding.server_side import ForwardedHttp
from pyconsul.rpc.wire.calls import RpcCall
from pyconsul.rpc.wire.router import WanRouter
from pyconsul.state.store import Store
from pyconsul.system.clock import Clock, SystemClock
from pyconsul.system.time_slices import TimeSlices
from pyconsul.testing.config import agent_config
from pyconsul.testing.local_backend import LocalBackend, tokens_of
from pyconsul.testing.lone_server import lone_server_parts
from tests.support.seeds import seeded_random

MANAGEMENT = "11111111-2222-3333-4444-555555555555"
"""The secret of the initial management token."""
DEFAULT_CONFIG = agent_config()
"""Built once, because that takes longer than all the rest of an agent."""


class Reply(NamedTuple):
    """A whole HTTP response."""

    status: int
    body: bytes
    headers: dict[str, str]

    def json(self) -> Any:
        assert self.status == 200, self
        return json.decode(self.body)


class RpcReply(NamedTuple):
    """A reply of Consul's RPC. ``error`` is empty if the call has succeeded."""

    error: str
    result: Any


def headers_of(response: Response | HttpAnswer | Reply) -> dict[str, str]:
    """The headers that the endpoint has set. Those of all responses, such as Content-Length, are only on the wire."""
    if isinstance(response, Reply):
        return response.headers
    head = response.render_head() if isinstance(response, Response) else response.head
    lines = head.decode().split("\r\n")[:-1]
    headers = dict(line.split(": ", 1) for line in lines)
    assert len(headers) == len(lines), f"a header is repeated: {lines}"
    return headers


def index_of(response: Response | HttpAnswer | Reply) -> int:
    return int(headers_of(response)["X-Consul-Index"])


async def reply_of(answer: Answer) -> Reply:
    """Waits for the response and for all of its body."""
    response = await buffered(await response_of(answer))
    return Reply(response.status, response.body, headers_of(response))


def in_progress(service: HttpService) -> int:
    """How many forwarded requests the server has not finished."""
    return sum(map(len, service._in_flight.values()))


def call_rpc(handler: CallHandler, method: str, argument: Any) -> Awaitable[RpcReply]:
    """Begins a call of Consul's RPC at once. Cancelling the wait for its reply cancels the call."""
    encoded: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()
    running = handler.begin(RpcCall(method, 1, argument), TimeSlices(SystemClock()), encoded.set_result)

    async def reply() -> RpcReply:
        unpacker = msgpack.Unpacker(unicode_errors="surrogateescape", strict_map_key=False)
        try:
            unpacker.feed(await encoded)
        except asyncio.CancelledError:
            if running is not None:
                running.cancel()
            raise
        header, result = unpacker
        return RpcReply(header["Error"], result)

    return reply()


class MemoryAgent:
    """A server, or with ``servers`` a client agent that forwards to them.

    ``resolver``: turns ACLs on with tokens of the test's own. ``wan_router``: reaches other datacenters.
    """

    def __init__(
        self,
        config: RuntimeConfig | None = None,
        *,
        backend: LocalBackend | None = None,
        clock: Clock | None = None,
        routes: Iterable[Route] = ROUTES,
        resolver: Resolver | None = None,
        servers: ClientRpc | None = None,
        wan_router: WanRouter | None = None,
    ) -> None:
        self.backend = backend = backend or LocalBackend()
        self.apply = backend.consensus.apply
        self.token = ""
        """Sent with the requests that name no token."""
        self._wan_router = wan_router
        events = EventBuffer()
        backend.agent.deliver = lambda name, payload, time: events.receive(
            name, payload, time, backend.node_name, backend.local.state.tags_by_service()
        )
        self.api = Api(
            backend, config or DEFAULT_CONFIG, events, clock or SystemClock(), seeded_random(1), resolver=resolver,
            make_server_parts=lone_server_parts if servers is None else lambda api: None,
        )  # fmt: skip
        if wan_router is not None:
            self.api.server.forward_dc = DatacenterForwarder(wan_router)
        self.app = App(self.api, routes if servers is None else client_routes(routes, servers))
        self.caller = self.app.caller
        if servers is not None:
            self.caller.node = "client"

    @property
    def publisher(self) -> Publisher:
        return self.api.server.publisher

    @property
    def store(self) -> Store:
        return self.backend.consensus.store

    def close(self) -> None:
        """Cancels the timers of sessions. Only needed if the event loop outlives the agent."""
        self.backend.consensus.close()

    # ACLs

    async def with_acls(self, *, token: str = MANAGEMENT, default_allow: bool = False) -> Self:
        """Turns ACLs on. Call it before the first request. ``token``: sent with the requests that name none."""
        self.api.resolver = await tokens_of(self.backend, MANAGEMENT, default=default_allow)
        self.token = token
        return self

    async def create_token(self, rules: str, policy: str = "p") -> Any:
        """Creates a policy, and returns a new token that has it."""
        await self.ask("PUT", "/v1/acl/policy", {"Name": policy, "Rules": rules}, token=MANAGEMENT)
        return await self.ask("PUT", "/v1/acl/token", {"Policies": [{"Name": policy}]}, token=MANAGEMENT)

    # HTTP. ``begin``, ``respond``, ``fetch``, ``wire`` and ``forward`` take the arguments of ``request``.

    def request(
        self,
        method: str,
        target: str | bytes,
        body: Any = None,
        token: str | None = None,
        *,
        headers: Mapping[str, str] | None = None,
        peer: str = "",
    ) -> Request:
        """``body``: bytes, or a value that is sent as JSON. ``peer``: the address of the HTTP client."""
        data = b"" if body is None else body if isinstance(body, bytes) else json.encode(body)
        sent = {name.lower().encode(): value.encode() for name, value in (headers or {}).items()}
        if secret := self.token if token is None else token:
            sent[b"x-consul-token"] = secret.encode("utf-8", "surrogateescape")
        path = target.encode() if isinstance(target, str) else target
        return Request(method.encode(), path, sent, data, len(data), peer)

    def begin(self, *request: Any, **options: Any) -> Answer:
        """The response if it is ready at once, otherwise a ``Deferred``."""
        return self.app.handle(self.request(*request, **options))

    async def respond(self, *request: Any, **options: Any) -> Response:
        """The response as the handler has made it. A streamed body is left unread."""
        return await response_of(self.begin(*request, **options))

    async def fetch(self, *request: Any, **options: Any) -> Reply:
        return await reply_of(self.begin(*request, **options))

    async def ask(self, method: str, target: str, body: Any = None, status: int = 200, token: str | None = None) -> Any:
        """Asserts the status. Returns the decoded JSON, or the text of another body."""
        response = await buffered(await self.respond(method, target, body, token))
        assert response.status == status, f"{method} {target}: {response.status} {response.body!r}"
        return json.decode(response.body) if response.is_json else response.body.decode()

    async def wire(self, *request: Any, **options: Any) -> bytes:
        """The response as it would be written to a socket."""
        sent = self.request(*request, **options)
        return self.app.encoder.encode(sent, await response_of(self.app.handle(sent)), keep_alive=True)

    # The server port

    @cached_property
    def forwarded(self) -> ForwardedHttp:
        """Serves the requests of client agents."""
        return ForwardedHttp(self.app)

    def forward(self, *request: Any, node: str = "client", **options: Any) -> Awaitable[Reply]:
        """Begins a request at once, as if the client agent ``node`` had forwarded it."""
        sent = self.request(*request, **options)
        headers = {**sent.headers, CLIENT_HEADER: sent.peer.encode()}
        call = HttpCall(1, node, sent.method, sent.target, headers, sent.body, sent.announced, False)
        answered: asyncio.Future[Any] = asyncio.get_running_loop().create_future()
        self.forwarded.serve(call, TimeSlices(SystemClock()), None, lambda *answer: answered.set_result(answer))

        async def reply() -> Reply:
            answer, chunks = await answered
            body = b"".join([chunk async for chunk in chunks]) if chunks else answer.body
            return Reply(answer.status, body, headers_of(answer))

        return reply()

    @cached_property
    def rpc_endpoints(self) -> RpcEndpoints:
        self.api.server.operation_of = operation_of
        return RpcEndpoints(self.publisher, self.backend.datacenter, self._wan_router)

    @cached_property
    def dispatcher(self) -> RpcDispatcher:
        return RpcDispatcher(self.rpc_endpoints)

    def call(self, method: str, **argument: Any) -> Awaitable[RpcReply]:
        """Begins a call of Consul's RPC at once."""
        return call_rpc(self.dispatcher, method, {"Token": self.token, **argument})

    # DNS

    @cached_property
    def dns(self) -> Responder:
        """Answers DNS queries from the catalog, without ACLs."""
        api, backend = self.api, self.backend
        catalog = LocalDnsBackend(backend.consensus, backend.datacenter, api.clock, seeded_random(1))
        metrics = DnsMetrics(api.metrics, backend.node_name, api.clock.monotonic)
        return Responder(catalog, seeded_random(1), logging.getLogger("dns"), metrics)
