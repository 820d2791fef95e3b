"""A client of ``/v1/stream`` that reads a response without a socket, and keeps a view as the reference says."""

import asyncio
import json
from collections.abc import Callable
from typing import Any, NamedTuple

from pyconsul.api.app import App
from pyconsul.api.blocking import response_of
from pyconsul.net.http.request import Request
from pyconsul.net.http.response import Response, StreamedResponse


class Seen(NamedTuple):
    """``name``: empty for a heartbeat."""

    name: str
    id: int | None
    data: Any


def identity(change: dict[str, Any]) -> tuple[str, ...]:
    if "KV" in change:
        return (change["KV"]["Key"],)
    return change["Instance"]["Node"]["Node"], change["Instance"]["Service"]["ID"]


async def until(holds: Callable[[], object]) -> None:
    async with asyncio.timeout(30):
        while not holds():
            await asyncio.sleep(0)


class Reader:
    """It reads only while ``reading`` is set."""

    def __init__(self, query: str, token: str = "", on_event: Callable[[Reader, Seen], None] | None = None) -> None:
        self.query, self.token, self._on_event = query, token, on_event
        self.seen: list[Seen] = []
        self.view: dict[tuple[str, ...], Any] = {}
        self.last_id: int | None = None
        self.reading = asyncio.Event()
        self.reading.set()
        self.response = Response()
        self.task: asyncio.Task[None] | None = None

    async def connect(self, app: App) -> Reader:
        await self.disconnect()
        headers = {b"x-consul-token": self.token.encode()}
        if self.last_id is not None:
            headers[b"last-event-id"] = b"%d" % self.last_id
        self.response = await response_of(app.handle(Request(b"GET", f"/v1/stream?{self.query}".encode(), headers)))
        if isinstance(self.response, StreamedResponse):
            self.task = asyncio.create_task(self._read(self.response))
            await asyncio.sleep(0)
        return self

    async def disconnect(self) -> None:
        task, self.task = self.task, None
        if task is not None:
            task.cancel()
            await asyncio.wait([task])
            assert task.cancelled() or task.result() is None

    @property
    def is_connected(self) -> bool:
        return self.task is not None and not self.task.done()

    @property
    def names(self) -> list[str]:
        return [each.name for each in self.seen if each.name]

    async def got(self, name: str, count: int = 1) -> Seen:
        """Waits for the ``count``-th event with this name."""
        await until(lambda: [each.name for each in self.seen].count(name) >= count)
        return [each for each in self.seen if each.name == name][count - 1]

    async def _read(self, response: StreamedResponse) -> None:
        rest = b""
        try:
            async for piece in response.pieces:
                *blocks, rest = (rest + piece).split(b"\n\n")
                for block in blocks:
                    fields = dict(line.split(": ", 1) for line in block.decode().split("\n"))
                    number = int(fields["id"]) if "id" in fields else None
                    self._handle(Seen(fields.get("event", ""), number, json.loads(fields.get("data", "null"))))
                await self.reading.wait()
        finally:
            await response.pieces.aclose()

    def _handle(self, event: Seen) -> None:
        self.seen.append(event)
        if event.name == "reset":
            self.view = {}
        for change in event.data["Changes"] if event.name in ("snapshot", "change") else ():
            if change["Op"] == "put":
                self.view[identity(change)] = change.get("KV") or change["Instance"]
            else:
                self.view.pop(identity(change), None)
        if self._on_event is not None:
            self._on_event(self, event)
        if event.id is not None:
            self.last_id = event.id
