"""Handles HTTP requests that client agents forwarded to this server."""

from __future__ import annotations

import math
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from functools import lru_cache
from typing import Any, TypeVar, cast

import msgspec

from pyconsul.acl.resolver import Resolver
from pyconsul.api.app import App
from pyconsul.api.context import AgentBackend, Api
from pyconsul.api.endpoint import Read, Route
from pyconsul.api.publisher import Publisher
from pyconsul.api.routes import ROUTES
from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.errors import NoLeaderError, PyconsulError
from pyconsul.local.events import EventBuffer
from pyconsul.local.leaf_certificates import LeafCertificateCache
from pyconsul.local.services import LocalServices
from pyconsul.model.session import Session
from pyconsul.net.http.encoder import as_stream
from pyconsul.net.http.request import READ_METHODS, Request
from pyconsul.net.http.response import Answer, Deferred, Response, StreamedResponse
from pyconsul.net.http.streaming import LARGE_BYTES
from pyconsul.rpc.forwarding.http_messages import CLIENT_HEADER, HttpAnswer, HttpCall
from pyconsul.rpc.forwarding.http_service import OnHttpAnswer
from pyconsul.rpc.forwarding.request_settings import ALREADY_APPLIED, SETTINGS_HEADER, RequestSettings
from pyconsul.server.backend import AgentApi, ConsensusApi, OperatorApi, RaftPeer, ReadMeta, ReadMode
from pyconsul.server.ca import CaApi
from pyconsul.server.remote_datacenters import RemoteDatacenters
from pyconsul.state.fsm.commands import Command, R
from pyconsul.state.store import Store
from pyconsul.system.clock import Clock, Random
from pyconsul.system.time_slices import TimeSlices
from pyconsul.telemetry.metrics import Metrics
from pyconsul.telemetry.names import RPC_QUERY

T = TypeVar("T")

SETTINGS_MAX = 64
"""Different settings of client agents whose configuration is kept."""


class ForwardedConsensus:
    """This server's consensus, for forwarded requests: errors are marked as coming from another server."""

    is_leader = False  # even the leader's own errors come from another server, for the client agent

    def __init__(self, inner: ConsensusApi) -> None:
        self._inner = inner
        self.health = inner.health

    @property
    def store(self) -> Store:
        return self._inner.store

    def read_now(self, mode: ReadMode) -> ReadMeta | None:
        meta = self._inner.read_now(mode)
        return None if meta is None else _forwarded_meta(meta)

    def read_then(self, mode: ReadMode, done: Callable[[ReadMeta | PyconsulError], None]) -> None:
        def mark(result: ReadMeta | PyconsulError) -> None:
            done(_forwarded(result) if isinstance(result, PyconsulError) else _forwarded_meta(result))

        self._inner.read_then(mode, mark)

    async def read(self, mode: ReadMode) -> ReadMeta:
        return _forwarded_meta(await _marked(self._inner.read(mode)))

    def submit(self, command: Command[R], done: Callable[[R | PyconsulError], None], by: bytes = b"") -> None:
        def mark(result: R | PyconsulError) -> None:
            done(_forwarded(result) if isinstance(result, PyconsulError) else result)

        self._inner.submit(command, mark, by)

    async def write(self, command: Command[R], by: bytes = b"") -> R:
        return await _marked(self._inner.write(command, by))

    def renew_now(self, session_id: str) -> Session | None:
        return self._inner.renew_now(session_id)

    async def renew_session(self, session_id: str) -> Session | None:
        return await _marked(self._inner.renew_session(session_id))

    async def session_times(self) -> dict[str, float]:
        return await self._inner.session_times()

    def leader_address(self) -> str:
        return self._inner.leader_address()

    def peer_addresses(self) -> list[str]:
        return self._inner.peer_addresses()

    async def raft_configuration(self, stale: bool) -> tuple[list[RaftPeer], int]:
        return await _marked(self._inner.raft_configuration(stale))


async def _marked(call_result: Awaitable[T]) -> T:
    try:
        return await call_result
    except PyconsulError as error:
        _forwarded(error)
        raise


def _forwarded(error: PyconsulError) -> PyconsulError:
    """Marks an error as coming from another server, except NoLeaderError, which reads the same everywhere."""
    error.forwarded = not isinstance(error, NoLeaderError)
    return error


def _forwarded_meta(meta: ReadMeta) -> ReadMeta:
    return meta if meta.forwarded else msgspec.structs.replace(meta, forwarded=True)


class ForwardedBackend:
    """This server, for forwarded requests: the default node of a request is the client agent's."""

    def __init__(self, inner: AgentBackend) -> None:
        self._inner = inner
        self.node_name = ""
        self.node_id = inner.node_id
        self.datacenter = inner.datacenter
        self.consensus = ForwardedConsensus(inner.consensus)

    @property
    def operators(self) -> OperatorApi:
        return self._inner.operators

    @property
    def agent(self) -> AgentApi:
        return self._inner.agent

    @property
    def ca(self) -> CaApi:
        return self._inner.ca

    @property
    def certificates(self) -> LeafCertificateCache:
        return self._inner.certificates

    @property
    def local(self) -> LocalServices:
        return self._inner.local

    def datacenters(self) -> list[str]:
        return self._inner.datacenters()


class ForwardedApi(Api):
    """The handlers' context for forwarded requests. Errors found here are marked as coming from another server."""

    def forward(self, call: Any, datacenter: str) -> Answer:
        try:
            return super().forward(call, datacenter)
        except PyconsulError as error:
            raise _forwarded(error)  # noqa: B904 - the same error


class ForwardedHttp:
    """``serve`` handles a request for the HttpService.

    The client agent has already checked blocked endpoints, networks and its rate limit. Tokens are checked here, and
    sizes by the client agent's limits. Agent-local endpoints are not served.
    """

    def __init__(
        self,
        backend: AgentBackend,
        config: RuntimeConfig,
        clock: Clock,
        random: Random,
        metrics: Metrics,
        routes: Iterable[Route] = ROUTES,
        resolver: Resolver | None = None,
    ) -> None:
        self.forwarder: Callable[[Any, str], Answer] | None = None
        self.remote_datacenters: RemoteDatacenters | None = None
        """Copied to each Api."""
        self._queries = metrics.count(RPC_QUERY)
        api = ForwardedApi(ForwardedBackend(backend), config, EventBuffer(), clock, random, metrics)
        api.resolver = resolver
        api.prefetch = resolver.prefetch if resolver is not None else None
        served = [route for route in routes if not any(each.agent_local for each in route.endpoints.values())]
        self.publisher = Publisher(api)
        api.subscribe = self.publisher.subscribe
        self.app = App(api, served, caches=False)
        """Shared by all client agents. Each request gets a shallow copy, so nothing is stored per connection."""
        self.configure(config)

    def configure(self, config: RuntimeConfig) -> None:
        """Applies a new configuration to all later requests."""
        change = msgspec.structs.replace
        forwarded = change(
            config,
            http=change(config.http, block_endpoints=(), allow_write_http_from=(), response_headers={}),
            limits=change(config.limits, rpc_rate=math.inf),
            ui=change(config.ui, enabled=False, dir=""),
            disable_coordinates=False,
            discovery_max_stale_seconds=0.0,
        )
        self.app.configure(forwarded)
        self._rpc_config = ALREADY_APPLIED.applied_to(forwarded)

        @lru_cache(SETTINGS_MAX)
        def config_for(header: bytes | None) -> RuntimeConfig:
            """Older client agents send no settings, and get this server's."""
            return forwarded if header is None else RequestSettings.decode(header).applied_to(forwarded)

        self._config_for = config_for

    def serve(
        self, call: HttpCall, time_slices: TimeSlices, body: AsyncIterator[bytes] | None, done: OnHttpAnswer
    ) -> ForwardedRequest:
        given = b"" if call.method in READ_METHODS else call.body  # a blocking query would retain it
        peer = call.headers.get(CLIENT_HEADER, b"").decode("latin-1")
        request = Request(call.method, call.target, call.headers, given, call.announced, peer)
        request.stream = body
        app = _shallow_copy(self.app)
        app.api = self.api(time_slices, call.node)
        app.api.config = self._config_for(call.headers.get(SETTINGS_HEADER))
        serving = ForwardedRequest(app, request, done)
        if isinstance(request.subject, Read):
            self._queries.total += 1
        return serving

    def api(self, time_slices: TimeSlices, node: str = "") -> Api:
        """The context of one request. ``time_slices``: of its connection. ``node``: what ``_agent`` stands for."""
        api = _shallow_copy(self.app.api)
        api.time_slices, api.forward_dc, api.config = time_slices, self.forwarder, self._rpc_config
        api.remote_datacenters = self.remote_datacenters
        if node:
            backend = api.backend = _shallow_copy(cast(ForwardedBackend, api.backend))
            backend.node_name = node
        return api


def _shallow_copy(original: T) -> T:
    """Like ``copy.copy``, in a fifth of the time."""
    copied = object.__new__(type(original))
    copied.__dict__ = original.__dict__.copy()
    return copied


class ForwardedRequest:
    """A forwarded request that is being handled."""

    __slots__ = ("_deferred", "_done", "_request", "_stream")

    def __init__(self, app: App, request: Request, done: OnHttpAnswer) -> None:
        self._request = request
        self._done = done
        self._deferred: Deferred | None = None
        self._stream: StreamedResponse | None = None
        answer = app.handle(request)
        if isinstance(answer, Response):
            self._on_response(answer)
            return
        self._deferred = answer
        answer.then(self._on_response)

    def cancel(self) -> None:
        deferred, self._deferred = self._deferred, None
        if deferred is not None:
            deferred.cancel()

    def hurry(self) -> None:
        if self._deferred is not None:
            self._deferred.hurry()
        elif self._stream is not None and self._stream.hurry is not None:
            self._stream.hurry()

    def _on_response(self, response: Response) -> None:
        self._deferred = None
        if isinstance(response, StreamedResponse) or len(response.body) > LARGE_BYTES:
            response = self._stream = as_stream(self._request, response)
            head = HttpAnswer(response.status, response.head, False, b"", True, response.size)
            self._done(head, response.pieces)
        else:
            self._done(HttpAnswer(response.status, response.head, response.is_json, response.body), None)
