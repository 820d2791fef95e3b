"""The RPC method by which one server has another measure its load."""

from __future__ import annotations

import asyncio
from contextlib import closing

import msgspec

from pyconsul.api.context import Api
from pyconsul.api.top.measurement import measure
from pyconsul.formats import FORMAT_5
from pyconsul.model.top import TopOptions, TopReport
from pyconsul.net.connection import FrameConnection
from pyconsul.net.dial import Dialer
from pyconsul.net.method import Method
from pyconsul.net.rpc import Reply, RpcServer
from pyconsul.net.rpc_client import RpcClient
from pyconsul.server.rpc_replies import ReplyTasks

MEASURE = Method[tuple[str, TopOptions], str]("operator.top", FORMAT_5)
"""Argument: token secret, options. Result: ``TopReport`` as JSON."""

PATIENCE_SECONDS, PATIENCE_WITH_STATE_SECONDS = 3.0, 20.0
"""How much longer than the measurement a server may take."""


class TopHandlers:
    """Registers the method on a server, and lets its API call it at others."""

    def __init__(self, rpc: RpcServer, dialer: Dialer, api: Api) -> None:
        self._dialer = dialer
        self._api = api
        self._replies = ReplyTasks()
        self._running: dict[FrameConnection, asyncio.Task[None]] = {}
        self.stop = self._replies.stop
        rpc.register_connected(MEASURE, self._on_measure)
        rpc.on_close(self._cancel)
        api.measure_server = self._ask

    def _on_measure(self, connection: FrameConnection, argument: tuple[str, TopOptions], reply: Reply) -> None:
        """A connection carries one measurement, which ends with it. The token authorizes it, whoever the peer is."""
        self._cancel(connection)
        self._running[connection] = self._replies.start(self._measure(*argument), reply)

    def _cancel(self, connection: FrameConnection) -> None:
        if task := self._running.pop(connection, None):
            task.cancel()

    async def _measure(self, secret: str, options: TopOptions) -> str:
        report = await measure(self._api, secret, options)
        return msgspec.json.encode(report).decode()

    async def _ask(self, address: str, secret: str, options: TopOptions) -> TopReport:
        seconds_max = options.seconds + (PATIENCE_WITH_STATE_SECONDS if options.with_state else PATIENCE_SECONDS)
        # Not from the server's pool: an election closes those connections, and overload causes elections.
        with closing(RpcClient(address, self._dialer)) as client:
            return msgspec.json.decode(await client.invoke(MEASURE, (secret, options), seconds_max), type=TopReport)
