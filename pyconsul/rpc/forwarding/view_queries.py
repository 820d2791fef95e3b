"""Serves blocking queries of a service's health from a client agent's materialized views (docs/design/clients.md).

A query is answered only by an update that arrives after the query. So each response has the server's index and headers,
and follows the server's check of the ACL token. A query that a view cannot answer exactly as a server would is
forwarded.

A *barrier* asks the server to confirm that the view is as fresh as a read there would be. The server confirms it
by sending an update, even if nothing has changed. A query needs a barrier:

- on arrival, if it is a default or ``consistent`` read. The barrier is usually confirmed long before the next change.
- on arrival, if it has ``max_stale``. The query is forwarded if an update is older than that bound.
- if it is ``stale``, only when the view is already ahead of its ``index``.
- in every mode, when its ``wait`` is over.

tests/unit/rpc/forwarding/test_views.py compares responses with the server's after random changes of catalog and ACLs.
The simulator of whole agents checks linearizability and progress under faults.
"""

from collections.abc import Callable

from pyconsul.api.blocking import wait_seconds
from pyconsul.api.call import Call
from pyconsul.api.catalog.health_stream import SUBSCRIBE
from pyconsul.api.chunked_json import chunked_response
from pyconsul.api.errors import error_response
from pyconsul.api.params import read_options, reject_tenancy
from pyconsul.codec.duration import SECOND, parse_duration
from pyconsul.errors import CallerError
from pyconsul.net.http.response import Answer, Deferred, Response
from pyconsul.net.http.response_info import STREAMING, ResponseInfo
from pyconsul.rpc.forwarding.view_messages import ViewKey, ViewUpdate
from pyconsul.rpc.forwarding.views import HealthView, HealthViews
from pyconsul.server.backend import ReadMode

SELECTORS = frozenset((b"tag", b"node-meta", b"passing", b"dc"))
"""The filtering parameters that views support. A query that selects data by any other is forwarded to a server."""

ForwardRest = Callable[[float | None, bool], Answer]
"""A function that forwards the query to a server. It takes the remaining wait time in seconds, if known, and whether
the query had begun to block."""


def query_view(views: HealthViews, call: Call, forward: ForwardRest) -> Deferred | None:
    """Serves a blocking query from a materialized view. Returns the pending response, or None if no view can serve it.

    Invalid requests also give None, so that they are forwarded and get the server's error.
    """
    query, api = call.query, call.api
    if not call.argument or not api.config.use_streaming_backend or query.cached or SUBSCRIBE in call.headers:
        return None
    if call.datacenter not in ("", api.backend.datacenter) or not SELECTORS.issuperset(dict(query.selectors)):
        return None
    try:
        call.options = read_options(call)
        reject_tenancy(call)
    except CallerError:
        return None
    if not call.options.index:
        return None
    secret = call.effective_token.encode("utf-8", "surrogateescape")
    key = ViewKey(call.argument, query.selectors, secret, call.options.mode)
    waiting = ViewQuery(views, call, forward)
    return waiting if waiting.attach(key) else None


class ViewQuery(Deferred):
    """A blocking query that waits for an update of a materialized view."""

    __slots__ = (
        "_barrier", "_began", "_call", "_due", "_forward", "_is_blocking", "_is_over", "_is_waiting", "_max_stale_ms",
        "_view", "_views", "_wait_seconds",
    )  # fmt: skip
    _view: HealthView
    _barrier: int
    """The number of the read barrier that an update must confirm before it may answer this query."""

    def __init__(self, views: HealthViews, call: Call, forward: ForwardRest) -> None:
        super().__init__()
        self._views, self._call, self._forward = views, call, forward
        self._began = call.api.clock.monotonic()
        self._wait_seconds = call.options.wait_ns / SECOND if call.options.wait_ns > 0 else None
        self._max_stale_ms = parse_duration(given) * 1000 / SECOND if (given := call.query.get("max_stale")) else 0.0
        self._due = 0.0
        self._is_waiting, self._is_blocking, self._is_over = True, False, False

    def attach(self, key: ViewKey) -> bool:
        """Starts watching the view with this key, opening it if necessary. Returns False if it cannot be opened."""
        found = self._views.find(key)
        view = found or self._views.open(key, self._call.caller.node)
        if view is None:
            return False
        self._view, self._barrier = view, 1
        view.watch(self._woken)
        update, is_stale = view.update, key.mode is ReadMode.STALE and not self._max_stale_ms
        if is_stale and update is not None and update.index <= self._call.options.index:
            self._block(update)
        elif found is not None:
            self._barrier = view.next_barrier()
        return True

    @property
    def waits_for_news(self) -> bool:
        return self._is_waiting or super().waits_for_news

    def hurry(self) -> None:
        super().hurry()
        self._expire()

    def cancel(self) -> None:
        self._stop_waiting()
        super().cancel()

    def _block(self, update: ViewUpdate) -> None:
        if self._is_blocking:
            return
        api, self._is_blocking = self._call.api, True
        self._wait_seconds = wait_seconds(api, self._call.options.wait_ns, update)
        self._due = api.timeouts.start(self._began + self._wait_seconds - api.clock.monotonic(), self._expire)

    def _expire(self) -> None:
        """Ends the query's wait by requesting one more update from the server, which will answer the query.

        The current rows are not enough: the view may have had no updates only because its server is cut off.
        """
        if self._is_waiting and not self._is_over:
            self._is_over, self._barrier = True, self._view.next_barrier()

    def _woken(self) -> None:
        self._call.caller.time_slices.later(self._recheck)

    def _recheck(self) -> None:
        if not self._is_waiting:
            return
        try:
            answer = self._answer()
        except Exception as error:
            answer = error_response(error)
        if answer is not None:
            self._stop_waiting()
            self.follow(answer)

    def _answer(self) -> Answer | None:
        view, update = self._view, self._view.update
        if not view.is_open:
            moves = view.has_worked and self._is_blocking and not (self._is_over or view.was_replaced)
            return None if moves and self.attach(view.key) else self._forward_rest()
        if update is None or update.barrier < self._barrier:
            return None
        if 0 < self._max_stale_ms < update.last_contact_ms:
            return self._forward_rest()
        if update.index > self._call.options.index or self._is_over:
            return self._response(update)
        self._block(update)
        return None

    def _response(self, update: ViewUpdate) -> Response:
        mode = self._call.options.mode
        last_contact_ms = update.last_contact_ms if mode is ReadMode.STALE else 0
        info = ResponseInfo(update.index, update.known_leader, last_contact_ms, STREAMING, mode.value)
        return chunked_response(self._view.rows.as_chunks(), info)

    def _forward_rest(self) -> Answer:
        if self._is_over or self._view.was_replaced:
            return self._forward(0.0, False)
        waited = self._call.api.clock.monotonic() - self._began
        return self._forward(None if self._wait_seconds is None else self._wait_seconds - waited, self._is_blocking)

    def _stop_waiting(self) -> None:
        self._is_waiting = False
        self._view.unwatch(self._woken)
        self._call.api.timeouts.cancel(self._due, self._expire)
