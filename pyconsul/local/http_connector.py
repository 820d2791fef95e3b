"""The connector for HTTP checks. A module of its own because aiohttp is slow to import."""

from __future__ import annotations

import asyncio
from functools import partial

from aiohttp import TCPConnector
from aiohttp.client_proto import ResponseHandler


class _HeadFirst(ResponseHandler):
    """Feeds the headers separately: aiohttp drops a response whose headers arrive together with stray bytes.

    Many servers send such bytes: a body in response to HEAD.
    """

    def data_received(self, data: bytes) -> None:
        head, end, rest = data.partition(b"\r\n\r\n")
        super().data_received(head + end)
        if rest:
            super().data_received(rest)


class CheckConnector(TCPConnector):
    """No keep-alive: a check must test that a new connection can be made."""

    def __init__(self) -> None:
        super().__init__(force_close=True)
        protocol: type[ResponseHandler] = _HeadFirst
        self._factory = partial(protocol, loop=asyncio.get_running_loop())
