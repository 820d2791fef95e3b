"""Handles HTTP requests that client agents forwarded to this server."""

from collections.abc import AsyncIterator

from pyconsul.api.app import App
from pyconsul.api.caller import Caller
from pyconsul.api.endpoint import Read
from pyconsul.api.request_settings import SETTINGS_HEADER, RequestSettings
from pyconsul.net.http.encoder import as_stream
from pyconsul.net.http.request import READ_METHODS, Request
from pyconsul.net.http.response import Answer, Deferred, Response, StreamedResponse
from pyconsul.net.http.streaming import LARGE_BYTES
from pyconsul.rpc.forwarding.http_messages import CLIENT_HEADER, HttpAnswer, HttpCall
from pyconsul.rpc.forwarding.http_service import OnHttpAnswer
from pyconsul.system.time_slices import TimeSlices
from pyconsul.telemetry.names import RPC_QUERY


class ForwardedHttp:
    """The adapter through which ``HttpService`` passes forwarded requests to this server's HTTP application."""

    def __init__(self, app: App) -> None:
        self._app = app
        self._queries = app.api.metrics.count(RPC_QUERY)

    def serve(
        self, call: HttpCall, time_slices: TimeSlices, body: AsyncIterator[bytes] | None, done: OnHttpAnswer
    ) -> ForwardedRequest:
        # The body of a read is dropped, because a blocking query would keep it in memory.
        given = b"" if call.method in READ_METHODS else call.body
        peer = call.headers.get(CLIENT_HEADER, b"").decode("latin-1")
        request = Request(call.method, call.target, call.headers, given, call.announced, peer)
        request.stream = body
        app, header = self._app, call.headers.get(SETTINGS_HEADER)
        # An agent's own requests come without settings, so those of this server apply.
        settings = app.caller.settings if header is None else RequestSettings.decode(header)
        answer = app.handle_forwarded(request, Caller(app.api, time_slices, call.node, settings))
        if isinstance(request.subject, Read):
            self._queries.total += 1
        return ForwardedRequest(request, answer, done)


class ForwardedRequest:
    """A forwarded request that is being handled."""

    __slots__ = ("_deferred", "_done", "_request", "_stream")

    def __init__(self, request: Request, answer: Answer, done: OnHttpAnswer) -> None:
        self._request = request
        self._done = done
        self._deferred: Deferred | None = None
        self._stream: StreamedResponse | None = None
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
            head = HttpAnswer(response.status, response.render_head(), False, b"", True, response.size)
            self._done(head, response.pieces)
        else:
            self._done(HttpAnswer(response.status, response.render_head(), response.is_json, response.body), None)
