"""The HTTP API of a client agent: ``agent_local`` endpoints are served here, all others are forwarded to a server.

Paths, methods, blocked endpoints and allowed networks are checked before forwarding.
"""

from collections.abc import Iterable
from functools import partial

from msgspec.structs import replace

from pyconsul.api.blocking import buffered, in_task
from pyconsul.api.cache.cached_connect import FROM_CACHE
from pyconsul.api.call import Call, token_of
from pyconsul.api.caller import Caller
from pyconsul.api.endpoint import Endpoint, Route
from pyconsul.api.errors import error_response
from pyconsul.api.forwarding import Forwarding
from pyconsul.api.query import Query
from pyconsul.api.request_settings import SETTINGS_HEADER
from pyconsul.errors import CallerError, DecodeError, PyconsulError
from pyconsul.net.http.request import READ_METHODS, Request
from pyconsul.net.http.response import EVENT_STREAM_HEAD, Answer, Deferred, Response, StreamedResponse
from pyconsul.net.http.response_info import parse_head
from pyconsul.peer_errors import kind_of_response
from pyconsul.rpc.forwarding.client_side import ClientRpc
from pyconsul.rpc.forwarding.event_relay import EventRelay, asks_for_events
from pyconsul.rpc.forwarding.http_messages import CLIENT_HEADER, HttpAnswer
from pyconsul.rpc.forwarding.response_body import ResponseBody
from pyconsul.rpc.forwarding.view_messages import VIEWED_PATH
from pyconsul.rpc.forwarding.view_queries import query_view
from pyconsul.rpc.forwarding.views import HealthViews


class ForwardedResponse(Deferred):
    """The response to a forwarded request."""

    __slots__ = ("_exchange", "_relay", "_sends_body")

    def __init__(self, rpc: ClientRpc, node: str, request: Request, forwarding: Forwarding) -> None:
        super().__init__()
        self._sends_body = request.method != b"HEAD"
        relay = self._relay = EventRelay(request) if asks_for_events(request) else None
        body, headers = request.body, (relay or request).headers
        if request.method not in READ_METHODS:
            headers = {**headers, CLIENT_HEADER: request.peer.encode()}
        self._exchange = rpc.http(
            node, request.method, request.target, headers, body, request.announced, self._on_response,
            request.stream if body is not None else None, forwarding,
        )  # fmt: skip

    def resolve(self, response: Response) -> None:
        super().resolve(response if self._relay is None else self._relay.relayed(response))

    def cancel(self) -> None:
        self._exchange.cancel()
        super().cancel()

    def outlast_outages(self) -> None:
        self._exchange.outlast_outages()

    def _on_response(self, result: HttpAnswer | PyconsulError, body: ResponseBody | None) -> None:
        if isinstance(result, PyconsulError):
            self.resolve(error_response(result))
            return
        try:
            head, info = parse_head(result.head)
        except DecodeError as error:
            self.resolve(error_response(error))
            return
        if body is None:
            kind = kind_of_response(result.status, result.body)
            self.resolve(Response(result.status, result.body, head, result.is_json, info, kind))
        else:
            hurry = body.hurry if head.startswith(EVENT_STREAM_HEAD) else None
            streamed = StreamedResponse(result.status, head=head, info=info, pieces=body, size=result.size, hurry=hurry)
            # The body is buffered for a HEAD request, whose response needs its length.
            self.follow(streamed if self._sends_body else in_task(buffered(streamed)))


class ForwardedBlockingQuery(ForwardedResponse):
    """A forwarded blocking query, which ends when its client half-closes."""

    __slots__ = ()

    @property
    def waits_for_news(self) -> bool:
        return True

    def hurry(self) -> None:
        self._exchange.hurry()


class ForwardedEndpoint(Endpoint):
    """An endpoint that forwards requests to a server, which validates and authorizes them."""

    forwarded_to_server = True

    def __init__(self, endpoint: Endpoint, path: str, rpc: ClientRpc) -> None:
        super().__init__(_refuse, "", "")
        self.declared = endpoint.declared
        self.from_cache = FROM_CACHE.get(path)
        self._rpc = rpc

    def serve(self, caller: Caller, request: Request, argument: bytes, query: Query) -> Answer:
        return forward_request(self._rpc, self, caller, request, query)


class ViewedEndpoint(ForwardedEndpoint):
    """The service health endpoint, whose blocking queries are served from materialized views where possible."""

    def __init__(self, endpoint: Endpoint, path: str, rpc: ClientRpc) -> None:
        super().__init__(endpoint, path, rpc)
        self._views = HealthViews(rpc)

    def serve(self, caller: Caller, request: Request, argument: bytes, query: Query) -> Answer:
        if "index" in query:
            call = Call(caller.api, caller, self, argument, query, headers=request.headers)
            if answer := query_view(self._views, call, partial(self._forward_rest, caller, request, query)):
                return answer
        return super().serve(caller, request, argument, query)

    def _forward_rest(
        self, caller: Caller, request: Request, query: Query, seconds: float | None, was_blocking: bool
    ) -> Answer:
        if seconds is not None:  # The new `wait` goes first, because the first value of a parameter wins.
            request = replace(request, target=request.target.replace(b"?", b"?wait=%dms&" % max(1, 1000 * seconds), 1))
        forwarded = forward_request(self._rpc, self, caller, request, query)
        if was_blocking:
            forwarded.outlast_outages()
        return forwarded


def _refuse(call: Call) -> Response:
    raise CallerError("a client agent forwards nothing but HTTP requests", 500)


def forward_request(
    rpc: ClientRpc, endpoint: Endpoint, caller: Caller, request: Request, query: Query
) -> ForwardedResponse:
    """Sends a request to a server, with the caller's node, settings and default token."""
    request.headers = {**request.headers, SETTINGS_HEADER: caller.settings.encode()}
    if (default := caller.effective_token("")) and not token_of(query, request.headers):
        # The connection's own request stays without a token, because it is served again if the default changes.
        request = replace(request, headers={**request.headers, b"x-consul-token": default.encode()})
    if request.target.startswith(b"/v1/query/"):  # prepared queries may sort by the client's address
        request.headers.setdefault(b"x-forwarded-for", request.peer.encode())
    blocks = request.method == b"GET" and query.get("index") not in ("", "0")
    return (ForwardedBlockingQuery if blocks else ForwardedResponse)(
        rpc, caller.node, request, endpoint.declared.forwarding
    )


def client_routes(routes: Iterable[Route], rpc: ClientRpc) -> list[Route]:
    """Returns a client agent's routes, in which every endpoint that is not agent-local forwards to a server."""

    def at_client(endpoint: Endpoint, path: str) -> Endpoint:
        if endpoint.agent_local:
            return endpoint
        return (ViewedEndpoint if path == VIEWED_PATH else ForwardedEndpoint)(endpoint, path, rpc)

    return [
        type(route)(
            route.template,
            **{method.decode(): at_client(endpoint, route.template) for method, endpoint in route.endpoints.items()},
        )
        for route in routes
    ]
