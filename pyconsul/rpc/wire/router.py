"""The WAN router: tracks the servers of remote datacenters and calls them by Consul's RPC, with failover."""

import asyncio
import logging
import math
import ssl
from collections.abc import AsyncGenerator, Callable, Collection
from contextlib import aclosing
from functools import partial
from typing import Any

from pyconsul.codec.duration import SECOND
from pyconsul.errors import (
    CallerError,
    DecodeError,
    NoPathError,
    PyconsulError,
    RemoteNoLeaderError,
    RpcError,
    detached,
)
from pyconsul.gossip.member import ALIVE, LEAVING, LEFT
from pyconsul.net.connection import OutboundProtocol
from pyconsul.net.dial import Dialer
from pyconsul.peer_errors import FORWARDED_PREFIX, kind_of, remote_error
from pyconsul.rpc.forwarding.client_side import DEFAULT_WAIT_SECONDS
from pyconsul.rpc.forwarding.server_list import ALL_FAILED_RETRY, ServerList
from pyconsul.rpc.wire.client import ConsulRpcClient, OnCallResult
from pyconsul.rpc.wire.grpc_status import GrpcStatusError
from pyconsul.server.tags import ServerInfo
from pyconsul.system.clock import Random
from pyconsul.system.log import pairs
from pyconsul.system.log_throttle import LogThrottle
from pyconsul.telemetry.metrics import Metrics
from pyconsul.telemetry.names import RPC_CROSS_DC

CALL_SECONDS = 60.0
"""The default of ``limits.rpc_client_timeout``. It is also how long a blocking query may take beyond its wait time."""

WAIT_SECONDS = 600.0
"""The longest wait of a blocking query that gives no ``MaxQueryTime``."""

SERVED_SECONDS = 30.0
"""A blocking query that a server has held for this long counts as served, so its earlier failures are forgotten."""

LOG_SECONDS = 1.0
REBALANCE_SECONDS = (120.0, 180.0)

GONE = "the server has failed or left"
NONE_REACHABLE = "Remote DC has no server currently reachable"


def timeout_for(argument: dict[str, Any]) -> float | None:
    """Returns the timeout for a blocking query, or None for other calls.

    It allows for the jitter of up to a sixteenth that servers add to the wait time.
    """
    if not argument.get("MinQueryIndex"):
        return None
    return (argument.get("MaxQueryTime", 0) / SECOND or WAIT_SECONDS) * 17 / 16 + CALL_SECONDS


def with_less_query_time(argument: dict[str, Any], seconds: float) -> dict[str, Any]:
    """Shortens a blocking query's wait time by ``seconds``, so that a retry still ends when its caller expects."""
    wait_ns = argument.get("MaxQueryTime") or DEFAULT_WAIT_SECONDS * SECOND
    return {**argument, "MaxQueryTime": max(SECOND // 1000, int(wait_ns - seconds * SECOND))}


def _is_refused(result: Any) -> bool:
    """Returns whether the server refused a call for lack of a leader, which means that the call was not executed.

    ``Pyconsul.Request`` reports that error inside its result.
    """
    if isinstance(result, dict) and result.get("Status") == 500 and isinstance(body := result.get("Body"), str):
        result = remote_error(body)
    return isinstance(result, RemoteNoLeaderError)


log = logging.getLogger("agent.server.rpc")


class WanRouter:
    """The router that tracks the servers of remote datacenters, and sends RPC calls to them with failover.

    ``server_name`` returns the name in the certificates of a datacenter's servers, such as ``server.dc2.consul``.
    """

    def __init__(
        self,
        datacenter: str,
        server_name: Callable[[str], str],
        dialer: Dialer,
        random: Random,
        metrics: Metrics | None = None,
    ) -> None:
        self._metrics = metrics or Metrics()
        self.datacenter = datacenter
        self.server_name = server_name
        self.dialer = dialer
        self._random = random
        self.timeout_seconds = CALL_SECONDS
        """The default timeout of a call, or 0 for no limit."""
        self.hold_seconds = 0.0
        """For how long a call is retried while all servers refuse it for lack of a leader."""
        self.in_flight: dict[RemoteCall, None] = {}
        self._servers: dict[str, ServerList] = {}
        self._callers: dict[str, ConsulRpcClient] = {}
        """The RPC client for each remote server, by its address."""
        self._failure_throttle = LogThrottle(LOG_SECONDS)

    def update(self, servers: Collection[ServerInfo]) -> set[str]:
        """Updates the routing table from a list of the servers of all datacenters, whatever their gossip status.

        Returns the datacenters that have gained a live server.
        """
        before = {name: len(servers) for name, servers in self._servers.items()}
        found: dict[str, list[ServerInfo]] = {}
        for server in servers:
            if server.datacenter != self.datacenter and server.status != LEFT:
                alive = found.setdefault(server.datacenter, [])
                if server.status == ALIVE:
                    alive.append(server)
        self._servers = {name: self._servers.get(name) or ServerList(self._random) for name in found}
        for name, alive in found.items():
            self._servers[name].update(alive)
        addresses = {server.rpc_address for alive in found.values() for server in alive}
        leaving = {server.rpc_address for server in servers if server.status in (LEAVING, LEFT)}
        for address in self._callers.keys() - addresses:
            # Only a responsive server is drained, because force-leave marks dead servers as left, too.
            if address in leaving and not self._callers[address].is_silent:
                self._drain(address)
            else:
                self._callers.pop(address).close(GONE)  # Closing the client makes its pending calls fail over.
        return {name for name, alive in found.items() if len(alive) > before.get(name, 0)}

    def _drain(self, address: str) -> None:
        """Takes streams and repeatable calls away from a server that leaves, and lets it finish its writes.

        The server answers for some more seconds, and no other one can tell whether those writes were applied. The
        connection ends when the server exits or falls silent.
        """
        self._callers[address].drain(GONE)
        for call in list(self.in_flight):
            call.on_server_left(address)

    def datacenters(self) -> list[str]:
        """The known remote datacenters, reachable or not."""
        return sorted(self._servers)

    def servers(self, datacenter: str) -> ServerList:
        """Returns a datacenter's live servers. Raises CallerError if there are none."""
        servers = self._servers.get(datacenter)
        if servers is None:
            raise NoPathError
        if not len(servers):
            raise CallerError(f"{NONE_REACHABLE}: {datacenter}", 500)
        return servers

    def is_alive(self, server: ServerInfo) -> bool:
        """Returns whether gossip considers a remote server alive."""
        return any(each.rpc_address == server.rpc_address for each in self._servers.get(server.datacenter, ()))

    def caller(self, server: ServerInfo) -> ConsulRpcClient:
        address = server.rpc_address
        caller = self._callers.get(address)
        if caller is None:
            on_silence = partial(self._on_silence, server)
            caller = self._callers[address] = ConsulRpcClient(address, self.dialer, self._name_of(server), on_silence)
        return caller

    def move_on(self, server: ServerInfo) -> None:
        """Moves a failed server to the end of its datacenter's list, so that later calls go to the next one."""
        if (servers := self._servers.get(server.datacenter)) is not None:
            servers.failed(server.rpc_address)

    def _on_silence(self, server: ServerInfo) -> None:
        self.move_on(server)
        for call in list(self.in_flight):
            call.on_server_silent(server.rpc_address)
        # The server has failed in the middle of a graceful leave.
        if not self.is_alive(server) and server.rpc_address in self._callers:
            self._callers.pop(server.rpc_address).close(GONE)

    async def reach[Conn: OutboundProtocol](
        self, server: ServerInfo, make: Callable[[ssl.SSLContext | None, str], Conn]
    ) -> Conn:
        """Opens a dedicated connection to a server for another protocol, such as snapshots. Raises RpcError.

        ``make`` creates the connection, which has to handle TLS itself.
        """
        connection = make(self.dialer.context, self._name_of(server))
        try:
            await self.dialer.reach(server.rpc_address, connection, "", own_tls=True)
        except RpcError:
            self.move_on(server)
            raise
        return connection

    def _name_of(self, server: ServerInfo) -> str:
        """Returns the name required in the server's certificate, or an empty string if hostnames are not verified."""
        return self.server_name(server.datacenter) if self.dialer.server_name else ""

    def begin(
        self,
        datacenter: str,
        method: str,
        argument: Any,
        done: OnCallResult,
        repeatable: bool = True,
        seconds_max: float | None = None,
    ) -> RemoteCall:
        """Starts a call to a datacenter. ``argument`` includes ``Datacenter``.

        ``repeatable``: retry even if a server may have executed it. Raises CallerError if no server is reachable.
        """
        exchange = RemoteCall(self, datacenter, method, argument, done, repeatable)
        exchange.begin(self.timeout_seconds if seconds_max is None else seconds_max)
        self._metrics.count(RPC_CROSS_DC, datacenter).total += 1
        return exchange

    async def call(
        self, datacenter: str, method: str, argument: dict[str, Any], seconds_max: float = 10.0, repeatable: bool = True
    ) -> Any:
        """Calls a method in a datacenter and returns its result. Adds ``Datacenter`` to the argument.

        Raises CallerError for an error reply, RpcError if no server replies in time.
        """
        future: asyncio.Future[Any] = asyncio.get_running_loop().create_future()

        def done(result: Any) -> None:
            if not future.done():
                future.set_result(result)

        exchange = self.begin(datacenter, method, {**argument, "Datacenter": datacenter}, done, repeatable, seconds_max)
        try:
            result = await future
        finally:
            exchange.cancel()
        if isinstance(result, PyconsulError):
            raise detached(result)
        return result

    async def stream(self, datacenter: str, path: bytes, request: bytes) -> AsyncGenerator[bytes]:
        """Calls a streaming gRPC method in a datacenter, and yields the response in chunks.

        Until the first data has arrived, the call fails over, trying each server once. It raises the errors of
        ``GrpcClient.stream``, and CallerError if no server is reachable.
        """
        servers, tried, began = self.servers(datacenter), set[str](), False
        failure: Exception = RpcError(f"no server of datacenter {datacenter} takes the stream", sent=False)
        self._metrics.count(RPC_CROSS_DC, datacenter).total += 1
        while (server := self.servers(datacenter).current) is not None and server.rpc_address not in tried:
            tried.add(server.rpc_address)
            try:
                async with aclosing(self.caller(server).grpc.stream(path, request)) as chunks:
                    async for chunk in chunks:
                        began = True
                        yield chunk
            except RpcError:
                servers.failed(server.rpc_address)
                if began:
                    raise
            except GrpcStatusError as error:
                if kind_of(str(error)) is not RemoteNoLeaderError:
                    raise
                servers.failed(server.rpc_address)
                if began:
                    raise
                failure = GrpcStatusError(error.code, str(error))
            else:
                return
        raise detached(failure)

    def pause(self) -> float:
        return ALL_FAILED_RETRY.delay(random=self._random)

    def failed(self, datacenter: str, method: str, server: str, error: PyconsulError) -> None:
        """Logs a call that got no usable reply, at most once a second per datacenter."""
        if self._failure_throttle.allows(datacenter, now=asyncio.get_running_loop().time()):
            what = pairs(server=server, datacenter=datacenter, method=method, error=error)
            log.warning("RPC failed to server in DC", extra=what)

    async def rebalance(self) -> None:
        """Shuffles each datacenter's servers periodically, so that a restarted one gets calls again."""
        while True:
            await asyncio.sleep(self._random.uniform(*REBALANCE_SECONDS))
            for servers in self._servers.values():
                servers.rebalance()

    def redial(self) -> None:
        """Makes later calls use new connections, because the TLS settings have changed."""
        callers, self._callers = self._callers, {}
        for caller in callers.values():
            caller.finish()

    async def stop(self) -> None:
        callers, self._callers = self._callers, {}
        for caller in callers.values():
            caller.close()


class RemoteCall:
    """A cross-datacenter call in flight.

    A server that does not reply, or returns an error other than an ACL denial, is moved to the end of the server list.
    An error message does not reveal whether the next server would fail in the same way.

    The call itself is retried at the next server if it was refused for lack of a leader, was never sent, or got no
    reply and is safe to repeat. Each server is tried once. Only refusals, as during an election, lead to further
    rounds.
    """

    __slots__ = (
        "_argument",
        "_backoff",
        "_began",
        "_caller",
        "_datacenter",
        "_deadline",
        "_done",
        "_held_until",
        "_method",
        "_number",
        "_repeatable",
        "_router",
        "_sent_at",
        "_servers",
        "_timer",
        "_tried",
    )  # fmt: skip

    def __init__(
        self, router: WanRouter, datacenter: str, method: str, argument: Any, done: OnCallResult, repeatable: bool
    ) -> None:
        self._router = router
        self._servers = router.servers(datacenter)
        self._datacenter = datacenter
        self._method = method
        self._argument = argument
        self._done: OnCallResult | None = done
        self._repeatable = repeatable
        self._caller: ConsulRpcClient | None = None
        self._number = 0
        self._tried: set[str] = set()
        self._timer: asyncio.TimerHandle | None = None
        self._backoff: asyncio.TimerHandle | None = None
        self._began = self._sent_at = asyncio.get_running_loop().time()
        self._held_until, self._deadline = 0.0, math.inf

    def begin(self, seconds_max: float) -> None:
        if seconds_max > 0:
            self._deadline = self._began + seconds_max
            self._timer = asyncio.get_running_loop().call_later(seconds_max, self._on_timeout, seconds_max)
        self._router.in_flight[self] = None
        self._send(self._argument)

    def on_server_silent(self, address: str) -> None:
        """Fails over to the next server, if the call is pending at this unresponsive server and is safe to repeat."""
        caller, number = self._caller, self._number
        if self._repeatable and self._waits_for(address) and self._try_next():
            assert caller is not None
            caller.forget(number)

    def on_server_left(self, address: str) -> None:
        """Stops waiting for a leaving server, if the call is safe to repeat. The call then fails over, or fails."""
        if self._repeatable and self._waits_for(address):
            assert self._caller is not None
            self._caller.forget(self._number)
            self._on_reply(RpcError(GONE, sent=True))

    def _waits_for(self, address: str) -> bool:
        caller = self._caller
        return caller is not None and caller.address == address and self._done is not None and self._backoff is None

    def _send(self, argument: Any) -> None:
        server = self._servers.current
        assert server is not None
        self._tried.add(server.rpc_address)
        self._caller = self._router.caller(server)
        self._number = self._caller.call(self._method, argument, self._on_reply)

    @property
    def _blocks(self) -> bool:
        return isinstance(self._argument, dict) and bool(self._argument.get("MinQueryIndex"))

    def _try_next(self) -> bool:
        """Sends the call to the current server, unless that server was already tried. Returns whether it was sent.

        A blocking query is sent with only its remaining wait time.
        """
        now, argument = asyncio.get_running_loop().time(), self._argument
        if self._blocks and now - self._sent_at > SERVED_SECONDS:
            assert self._caller is not None
            self._tried, self._held_until, self._sent_at = {self._caller.address}, 0.0, now
        current = self._servers.current
        if current is None or current.rpc_address in self._tried:
            return False
        if self._blocks:
            argument = with_less_query_time(argument, now - self._began)
        self._sent_at = now
        self._send(argument)
        return True

    def _hold(self, refusal: Any) -> bool:
        """Schedules another round over all servers after a backoff. Returns False if there is no time left for that.

        ``refusal`` becomes the call's result if no server is left after the backoff.
        """
        loop = asyncio.get_running_loop()
        now = loop.time()
        self._held_until = self._held_until or (now if self._blocks else self._began) + self._router.hold_seconds
        pause = self._router.pause()
        if now + pause >= min(self._held_until, self._deadline):
            return False
        self._backoff = loop.call_later(pause, self._after_backoff, refusal)
        return True

    def _after_backoff(self, refusal: Any) -> None:
        self._backoff = None
        self._tried.clear()
        if not self._try_next():
            self._finish(refusal)

    def _on_reply(self, result: Any) -> None:
        if self._done is None:
            return
        assert self._caller is not None
        if _is_refused(result):
            self._servers.failed(self._caller.address)
            if self._try_next() or self._hold(result):
                return
        elif isinstance(result, CallerError) and result.status != 403:
            self._servers.failed(self._caller.address)
        elif isinstance(result, DecodeError):
            self._router.failed(self._datacenter, self._method, self._caller.address, result)
            result = CallerError(self._failure(str(result)), 500)
        elif isinstance(result, RpcError):
            self._servers.failed(self._caller.address)
            if (self._repeatable or not result.sent) and self._try_next():
                return
            self._router.failed(self._datacenter, self._method, self._caller.address, result)
            result = RpcError(self._failure(str(result)), result.sent)
        self._finish(result)

    def _on_timeout(self, seconds: float) -> None:
        assert self._caller is not None
        self._caller.forget(self._number)
        self._servers.failed(self._caller.address)
        error = RpcError(self._failure(f"no answer in {seconds:g} s"), sent=True)
        self._router.failed(self._datacenter, self._method, self._caller.address, error)
        self._finish(error)

    def _failure(self, why: str) -> str:
        return f"{FORWARDED_PREFIX}{self._method} in datacenter {self._datacenter}: {why}"

    def _finish(self, result: Any) -> None:
        done = self._done
        self._stop()
        if done is not None:
            done(result)

    def _stop(self) -> None:
        self._done = None
        self._router.in_flight.pop(self, None)
        for timer in (self._timer, self._backoff):
            if timer is not None:
                timer.cancel()

    def cancel(self) -> None:
        """Cancels the call; ``done`` is not called."""
        if self._done is not None:
            self._stop()
            if self._caller is not None:
                self._caller.forget(self._number)
