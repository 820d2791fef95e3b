"""The WAN router: tracks the servers of remote datacenters and calls them by Consul's RPC, with failover."""

from __future__ import annotations

import asyncio
import logging
import ssl
from collections.abc import AsyncGenerator, Callable, Iterable
from contextlib import aclosing
from functools import partial
from typing import Any, TypeVar

from pyconsul.api.context import NO_PATH
from pyconsul.codec.duration import SECOND
from pyconsul.errors import CallerError, DecodeError, PyconsulError, RpcError
from pyconsul.gossip.member import ALIVE, LEFT
from pyconsul.net.connection import OutboundProtocol
from pyconsul.net.dial import Dialer
from pyconsul.rpc.forwarding.server_list import ServerList
from pyconsul.rpc.wire.client import ConsulRpcClient, Done
from pyconsul.server.tags import ServerInfo
from pyconsul.system.clock import Random
from pyconsul.system.log import pairs
from pyconsul.telemetry.metrics import Metrics
from pyconsul.telemetry.names import RPC_CROSS_DC

Conn = TypeVar("Conn", bound=OutboundProtocol)

CALL_SECONDS = 60.0
"""The default of ``limits.rpc_client_timeout``, and what a blocking query may take beyond its wait."""

WAIT_SECONDS = 600.0
"""The longest wait of a blocking query that gives no ``MaxQueryTime``."""

LOG_SECONDS = 1.0
REBALANCE_SECONDS = (120.0, 180.0)

GONE = "the server has failed or left"
NONE_REACHABLE = "Remote DC has no server currently reachable"


def timeout_for(argument: dict[str, Any]) -> float | None:
    """The timeout of a blocking query, to whose wait servers add up to a sixteenth of jitter. None for other calls."""
    if not argument.get("MinQueryIndex"):
        return None
    return (argument.get("MaxQueryTime", 0) / SECOND or WAIT_SECONDS) * 17 / 16 + CALL_SECONDS


log = logging.getLogger("agent.server.rpc")


class WanRouter:
    """``server_name`` gives the name in the certificates of a datacenter's servers, such as ``server.dc2.consul``."""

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
        """For calls that give none; 0 for no limit."""
        self.on_server_added: Callable[[str], None] = lambda datacenter: None
        """Called when a datacenter gains a live server."""
        self.forwarded_secret: Callable[[str], str] = str
        """Gives the token secret with which a request is forwarded to another datacenter."""
        self._servers: dict[str, ServerList] = {}
        self._callers: dict[str, ConsulRpcClient] = {}
        """By address."""
        self._logged_at: dict[str, float] = {}
        """When a failed call was last logged, by datacenter."""

    def update(self, servers: Iterable[ServerInfo]) -> None:
        """Takes the servers of all datacenters, in any status."""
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
        for name, alive in found.items():
            if len(alive) > before.get(name, 0):
                self.on_server_added(name)
        for address in self._callers.keys() - addresses:
            self._callers.pop(address).close(GONE)  # its pending calls fail over

    def datacenters(self) -> list[str]:
        """The known remote datacenters, reachable or not."""
        return sorted(self._servers)

    def servers(self, datacenter: str) -> ServerList:
        """A datacenter's live servers. Raises CallerError if there are none."""
        servers = self._servers.get(datacenter)
        if servers is None:
            raise CallerError(NO_PATH, 500)
        if not len(servers):
            raise CallerError(f"{NONE_REACHABLE}: {datacenter}", 500)
        return servers

    def caller(self, server: ServerInfo) -> ConsulRpcClient:
        address = server.rpc_address
        caller = self._callers.get(address)
        if caller is None:
            on_silence = partial(self.move_on, server)
            caller = self._callers[address] = ConsulRpcClient(address, self.dialer, self._name_of(server), on_silence)
        return caller

    def move_on(self, server: ServerInfo) -> None:
        """Gives later calls to the next server of its datacenter, after this one has failed."""
        if (servers := self._servers.get(server.datacenter)) is not None:
            servers.failed(server.rpc_address)

    async def reach(self, server: ServerInfo, make: Callable[[ssl.SSLContext | None, str], Conn]) -> Conn:
        """Dials a connection of another protocol than calls, which handles TLS itself. Raises RpcError."""
        connection = make(self.dialer.context, self._name_of(server))
        try:
            await self.dialer.reach(server.rpc_address, connection, "", own_tls=True)
        except RpcError:
            self.move_on(server)
            raise
        return connection

    def _name_of(self, server: ServerInfo) -> str:
        """The name that its certificate must have; empty if hostnames are not verified."""
        return self.server_name(server.datacenter) if self.dialer.server_name else ""

    def begin(
        self,
        datacenter: str,
        method: str,
        argument: Any,
        done: Done,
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
            raise result
        return result

    async def stream(self, datacenter: str, path: bytes, request: bytes) -> AsyncGenerator[bytes, None]:
        """Like ``GrpcClient.stream``. Until data has arrived, each server is tried once.

        Also raises CallerError if no server is reachable.
        """
        servers, tried, began = self.servers(datacenter), set[str](), False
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
            else:
                return
        raise RpcError(f"no server of datacenter {datacenter} takes the stream", sent=False)

    def failed(self, datacenter: str, method: str, server: str, error: PyconsulError) -> None:
        """Logs a call that got no usable reply, at most once a second per datacenter."""
        now = asyncio.get_running_loop().time()
        if now - self._logged_at.get(datacenter, -LOG_SECONDS) >= LOG_SECONDS:
            self._logged_at[datacenter] = now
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
    """A cross-datacenter call in flight. Each server is tried once.

    A server that gives no reply, or an error other than a denial, goes to the end of the list: an error's text does
    not tell whether the next server would give it, too.
    """

    __slots__ = (
        "_argument",
        "_caller",
        "_datacenter",
        "_done",
        "_method",
        "_number",
        "_repeatable",
        "_router",
        "_servers",
        "_timer",
        "_tried",
    )  # fmt: skip

    def __init__(
        self, router: WanRouter, datacenter: str, method: str, argument: Any, done: Done, repeatable: bool
    ) -> None:
        self._router = router
        self._servers = router.servers(datacenter)
        self._datacenter = datacenter
        self._method = method
        self._argument = argument
        self._done: Done | None = done
        self._repeatable = repeatable
        self._caller: ConsulRpcClient | None = None
        self._number = 0
        self._tried: set[str] = set()
        self._timer: asyncio.TimerHandle | None = None

    def begin(self, seconds_max: float) -> None:
        if seconds_max > 0:
            self._timer = asyncio.get_running_loop().call_later(seconds_max, self._on_timeout, seconds_max)
        self._send()

    def _send(self) -> None:
        server = self._servers.current
        assert server is not None
        self._tried.add(server.rpc_address)
        self._caller = self._router.caller(server)
        self._number = self._caller.call(self._method, self._argument, self._on_reply)

    def _on_reply(self, result: Any) -> None:
        if self._done is None:
            return
        assert self._caller is not None
        if isinstance(result, CallerError) and result.status != 403:
            self._servers.failed(self._caller.address)
        elif isinstance(result, DecodeError):
            self._router.failed(self._datacenter, self._method, self._caller.address, result)
            result = CallerError(self._failure(str(result)), 500)
        elif isinstance(result, RpcError):
            self._servers.failed(self._caller.address)
            current = self._servers.current
            again = current is not None and current.rpc_address not in self._tried
            if again and (self._repeatable or not result.sent):
                self._send()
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
        return f"rpc error making call: {self._method} in datacenter {self._datacenter}: {why}"

    def _finish(self, result: Any) -> None:
        if self._timer is not None:
            self._timer.cancel()
        done, self._done = self._done, None
        if done is not None:
            done(result)

    def cancel(self) -> None:
        """Cancels the call; ``done`` is not called."""
        if self._done is not None:
            self._done = None
            if self._timer is not None:
                self._timer.cancel()
            if self._caller is not None:
                self._caller.forget(self._number)
