"""A transport to an agent in memory, on virtual time, with faults."""

import asyncio
from contextlib import asynccontextmanager

from pyconsul.client.aio import TaskHelper
from pyconsul.client.client import AsyncClient
from pyconsul.client.http.client import Answer
from pyconsul.client.http.errors import RequestError
from pyconsul.client.http.urls import encode_query
from tests.kit.virtual_time import elapsed


class MemoryTransport:
    """``fault``: what requests get instead of being executed. ``delay_seconds``: of each response, whatever the
    timeout. ``loses``: a parameter; the next request that has it is executed, but gets no response.
    """

    now = staticmethod(elapsed)
    pause = staticmethod(asyncio.sleep)

    def __init__(self, agent, token=None, has_streams=True):
        self.agent, self.token, self.has_streams = agent, token, has_streams
        self.fault = self.loses = None
        self.delay_seconds = 0
        self.sent = []
        self.client = AsyncClient(transport=self)

    async def request(self, call):
        self.sent.append((elapsed(), call.path))
        if isinstance(self.fault, RequestError):
            raise self.fault
        if self.fault:
            return self.fault
        reply = await self.agent.fetch(call.method, f"{call.path}?{encode_query(call.query)}", call.body, self.token)
        await self.pause(self.delay_seconds)
        if self.loses in dict(call.query):
            self.loses = None
            raise RequestError("EOF", sent=True)
        if self.fault:
            raise RequestError("EOF", sent=True)
        return Answer(reply.status, {name.lower(): value for name, value in reply.headers.items()}, reply.body)

    async def open(self, call, headers, address, silence_s):
        if self.fault:
            raise RequestError("connection refused", refused=True)
        target = f"{call.path}?{encode_query(call.query)}" if self.has_streams else "/v1/unknown"
        return MemoryStream(self, await self.agent.respond("GET", target, None, self.token, headers=dict(headers)))

    def beside(self, work):
        return TaskHelper(work(self))


class MemoryStream:
    """Like a socket, it buffers what is not read yet."""

    url = "memory"

    def __init__(self, transport, response):
        self._transport = transport
        self.head = Answer(response.status, {"content-type": "text/event-stream"}, response.body)
        self._buffer = asyncio.Queue()
        self.close = asyncio.create_task(self._receive(response)).cancel

    async def _receive(self, response):
        async for piece in response.pieces:
            self._buffer.put_nowait(piece)
        self._buffer.put_nowait(None)

    async def read(self):
        piece = await self._buffer.get()
        await self._transport.pause(self._transport.delay_seconds)
        return None if self._transport.fault else piece


@asynccontextmanager
async def in_background(work):
    task = asyncio.create_task(work)
    try:
        yield task
    finally:
        task.cancel()
        await asyncio.wait([task])
    assert task.cancelled(), task
