"""The RPC method with which a server collects the load reports of other servers, for ``/v1/operator/top``."""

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
from pyconsul.server.peer_rpc.rpc_replies import ReplyTasks

MEASURE = Method[tuple[str, TopOptions], str]("operator.top", FORMAT_5)
"""The method that measures a server's load. It takes a token secret and options, and returns a JSON ``TopReport``."""

PATIENCE_SECONDS, PATIENCE_WITH_STATE_SECONDS = 3.0, 20.0
"""How long to wait for a server's report beyond the measurement period, without and with the state's sizes."""


class TopHandlers:
    """Measures this server's load when another server asks for it."""

    def __init__(self, rpc: RpcServer, api: Api) -> None:
        self._api = api
        self._replies = ReplyTasks()
        self._running: dict[FrameConnection, asyncio.Task[None]] = {}
        self.stop = self._replies.stop
        rpc.register_connected(MEASURE, self._on_measure)
        rpc.on_close(self._cancel)

    def _on_measure(self, connection: FrameConnection, argument: tuple[str, TopOptions], reply: Reply) -> None:
        """Starts a load measurement, which is cancelled if the connection closes or requests another one.

        Only the ACL token authorizes the measurement, whoever the peer is.
        """
        self._cancel(connection)
        self._running[connection] = self._replies.start(self._measure(*argument), reply)

    def _cancel(self, connection: FrameConnection) -> None:
        if task := self._running.pop(connection, None):
            task.cancel()

    async def _measure(self, secret: str, options: TopOptions) -> str:
        report = await measure(self._api, secret, options)
        return msgspec.json.encode(report).decode()


async def measure_server(dialer: Dialer, address: str, secret: str, options: TopOptions) -> TopReport:
    """Asks the server at ``address`` to measure its load."""
    seconds_max = options.seconds + (PATIENCE_WITH_STATE_SECONDS if options.with_state else PATIENCE_SECONDS)
    # The call gets its own connection: an election closes the pooled ones, and overload causes elections.
    with closing(RpcClient(address, dialer)) as client:
        return msgspec.json.decode(await client.invoke(MEASURE, (secret, options), seconds_max), type=TopReport)
