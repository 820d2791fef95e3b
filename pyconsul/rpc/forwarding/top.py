"""The RPC method by which one server has another measure its load."""

from __future__ import annotations

from contextlib import closing

import msgspec

from pyconsul.api.context import Api
from pyconsul.api.top.measurement import measure
from pyconsul.formats import FORMAT_5
from pyconsul.model.top import TopOptions, TopReport
from pyconsul.net.dial import Dialer
from pyconsul.net.method import Method
from pyconsul.net.rpc import RpcServer
from pyconsul.net.rpc_client import RpcClient
from pyconsul.server.rpc_replies import ReplyTasks

MEASURE = Method[tuple[str, str], str]("operator.top", FORMAT_5)
"""Argument: token secret, ``TopOptions`` as JSON. Result: ``TopReport`` as JSON."""

PATIENCE_SECONDS, PATIENCE_WITH_STATE_SECONDS = 3.0, 20.0
"""How much longer than the measurement a server may take."""


class TopHandlers:
    """Registers the method on a server, and lets its API call it at others."""

    def __init__(self, rpc: RpcServer, dialer: Dialer, api: Api) -> None:
        self._dialer = dialer
        self._api = api
        replies = ReplyTasks()
        self.stop = replies.stop
        rpc.register(MEASURE, lambda argument, reply: replies.start(self._measure(*argument), reply))
        api.measure_server = self._ask

    async def _measure(self, secret: str, options: str) -> str:
        report = await measure(self._api, secret, msgspec.json.decode(options, type=TopOptions))
        return msgspec.json.encode(report).decode()

    async def _ask(self, address: str, secret: str, options: TopOptions) -> TopReport:
        seconds_max = options.seconds + (PATIENCE_WITH_STATE_SECONDS if options.with_state else PATIENCE_SECONDS)
        argument = secret, msgspec.json.encode(options).decode()
        # Not from the server's pool: an election closes those connections, and overload causes elections.
        with closing(RpcClient(address, self._dialer)) as client:
            return msgspec.json.decode(await client.invoke(MEASURE, argument, seconds_max), type=TopReport)
