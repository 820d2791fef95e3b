"""A client agent's materialized views: copies of a service's instances that a server keeps current.

A view never reconnects. Once it has ended, its queries open another one or are forwarded (view_queries.py).
Design: docs/design/clients.md.
"""

import asyncio
import logging
from collections.abc import Callable

from pyconsul.api.catalog.health_stream import InstanceRows
from pyconsul.codec.utf8 import to_text
from pyconsul.errors import DecodeError, RpcError
from pyconsul.net.rpc import RpcFailure
from pyconsul.rpc.forwarding.client_side import ClientRpc
from pyconsul.rpc.forwarding.view_messages import (
    REPLACED,
    UNSUITABLE,
    VIEW_BARRIER,
    VIEW_BYTES_MAX,
    VIEW_CLOSE,
    VIEW_OPEN,
    VIEWS_MAX,
    ViewKey,
    ViewUpdate,
)
from pyconsul.server.peer_rpc.rpc_methods import DENIED
from pyconsul.system.failures import call_each
from pyconsul.system.limits import limit_reached
from pyconsul.system.log import pairs

BYTES_MAX = 64 * 1024 * 1024
"""The size limit for the rows of all materialized views together."""
KEY_BYTES_MAX = 2048
"""The size limit of a view's key. A key stays in memory after its request, whose headers may be far larger."""

IDLE_SECONDS = 30.0
"""The interval of the idle check, which closes a view that has had no query since the previous check."""
LIFETIME_SECONDS_MIN, LIFETIME_SECONDS_MAX = 300.0, 600.0
"""The range of a view's random lifetime. After that, new queries open a new view, so that they move to another server
when the agent rebalances."""
UNSUITABLE_SECONDS = 60.0
"""For how long queries are forwarded without trying a view again, after a view has proved unable to serve them."""

log = logging.getLogger("agent.client")


class HealthViews:
    """All materialized views of a client agent. ``count`` is their number, and ``size`` the bytes of their rows."""

    def __init__(self, rpc: ClientRpc) -> None:
        self.rpc = rpc
        self.count = self.size = 0
        self._current: dict[ViewKey, HealthView] = {}
        self._unsuitable_until: dict[ViewKey, float] = {}

    def find(self, key: ViewKey) -> HealthView | None:
        """Returns the open view with this key, or None if there is none or it is too old for new queries."""
        view = self._current.get(key)
        return view if view is not None and self.rpc.clock.monotonic() < view.retires_at else None

    def open(self, key: ViewKey, node: str) -> HealthView | None:
        """Opens a view at the current server. Returns None if the query has to be forwarded instead.

        ``node`` is this agent's name.
        """
        server, until = self.rpc.servers.current, self._unsuitable_until.get(key)
        if server is None or (until is not None and self.rpc.clock.monotonic() < until):
            return None
        if len(repr(key)) > KEY_BYTES_MAX:
            return None
        if self.count >= VIEWS_MAX:
            limit_reached("views", VIEWS_MAX, "further blocking queries are forwarded one by one")
            return None
        view = self._current[key] = HealthView(self, key, node, server.rpc_address)
        self.count += 1
        return view

    def remove(self, view: HealthView, *, is_unsuitable: bool) -> None:
        self.count -= 1
        self.size -= view.rows.size
        if self._current.get(view.key) is view:
            del self._current[view.key]
        if is_unsuitable:
            if len(self._unsuitable_until) >= VIEWS_MAX:
                self._unsuitable_until.clear()
            self._unsuitable_until[view.key] = self.rpc.clock.monotonic() + UNSUITABLE_SECONDS


class HealthView:
    """A materialized view: one subscription at a server, and the service instances received through it.

    ``update`` is the latest update, or None while the rows are incomplete. ``was_replaced`` is set if the view has
    ended because the server's state was replaced.
    """

    def __init__(self, views: HealthViews, key: ViewKey, node: str, address: str) -> None:
        rpc = views.rpc
        self.key = key
        self.rows = InstanceRows()
        self.update: ViewUpdate | None = None
        self.is_open, self.was_replaced = True, False
        self.retires_at = rpc.clock.monotonic() + rpc.random.uniform(LIFETIME_SECONDS_MIN, LIFETIME_SECONDS_MAX)
        self._views = views
        self._watchers: dict[Callable[[], None], None] = {}
        self._was_used = False
        self._barrier_confirmed, self._barrier_sent, self._barrier_wanted = 0, 1, 1
        self._id, self._client = rpc.next_id(), rpc.pool.client(address)
        self._call = self._client.call(VIEW_OPEN, (self._id, node, key), self._on_reply)
        self._timer = asyncio.get_running_loop().call_later(IDLE_SECONDS, self._close_if_idle)
        rpc.streams[address][self] = None
        rpc.sent.total += 1

    @property
    def has_worked(self) -> bool:
        """Whether the view has ever been up to date, which the server shows by confirming a read barrier."""
        return self._barrier_confirmed > 0

    def watch(self, wake: Callable[[], None]) -> None:
        """Registers ``wake`` to be called after each complete update, and when the view ends."""
        self._watchers[wake] = None

    def unwatch(self, wake: Callable[[], None]) -> None:
        self._watchers.pop(wake, None)
        self._was_used = True

    def next_barrier(self) -> int:
        """Requests a read barrier, by which the server confirms that the view is fresh, and returns its number.

        Only one barrier is in flight at a time. The queries that arrive meanwhile share the next one.
        """
        self._barrier_wanted = self._barrier_sent + 1
        self._send_barrier()
        return self._barrier_wanted

    def _send_barrier(self) -> None:
        if self.is_open and self._barrier_confirmed == self._barrier_sent < self._barrier_wanted:
            self._barrier_sent = self._barrier_wanted
            self._views.rpc.sent.total += 1
            if not self._client.notify(VIEW_BARRIER, (self._id, self._barrier_sent)):
                self.abandon("the server does not read")

    def _on_reply(self, failure: RpcFailure | RpcError | None, result: bytes) -> None:
        if isinstance(failure, RpcError):
            self._views.rpc.servers.failed(self._client.address)
            self._end(str(failure))
        elif failure is not None:
            self.was_replaced = failure.kind == REPLACED
            self._end(failure.text, is_unsuitable=failure.kind in (UNSUITABLE, DENIED))
        else:
            # The callback is registered again, because each update is another reply to the same call.
            self._client.waiting[self._call] = self._on_reply
            try:
                self._apply(VIEW_OPEN.read_result(result))
            except DecodeError as error:
                log.warning("Cannot read the update of a view", extra=pairs(server=self._client.address, error=error))
                self.abandon(str(error), is_unsuitable=True)

    def _apply(self, update: ViewUpdate) -> None:
        views, rows, before = self._views, self.rows, self.rows.size
        try:
            rows.apply(update.rows)
        finally:
            views.size += rows.size - before
        if rows.size > VIEW_BYTES_MAX or views.size > BYTES_MAX:
            limit = VIEW_BYTES_MAX if rows.size > VIEW_BYTES_MAX else BYTES_MAX
            limit_reached("view_bytes", limit, "the blocking queries of a service are forwarded one by one")
            self.abandon("it is too large", is_unsuitable=True)
            return
        self.update = update if update.index else None
        if update.index:
            self._barrier_confirmed = update.barrier
            self._send_barrier()
            call_each(list(self._watchers))

    def _close_if_idle(self) -> None:
        if self._watchers or self._was_used:
            self._was_used = False
            self._timer = asyncio.get_running_loop().call_later(IDLE_SECONDS, self._close_if_idle)
        else:
            self.abandon("it is not used any more")

    def abandon(self, reason: str, *, is_unsuitable: bool = False) -> None:
        """Closes the view and notifies the server, without waiting for a reply."""
        if self.is_open:
            self._client.notify(VIEW_CLOSE, self._id)
            self._client.forget(self._call)
            self._end(reason, is_unsuitable=is_unsuitable)

    def _end(self, reason: str, *, is_unsuitable: bool = False) -> None:
        log.debug("A view has ended", extra=pairs(service=to_text(self.key.service), reason=reason))
        self.is_open = False
        self._timer.cancel()
        self._views.remove(self, is_unsuitable=is_unsuitable)
        self.update, self.rows = None, InstanceRows()
        watchers, self._watchers = self._watchers, {}
        call_each(watchers)
