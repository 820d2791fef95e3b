"""Sessions, which hold locks and expire when their owner is gone."""

from __future__ import annotations

import math
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext, suppress

from pyconsul.client.http.errors import ClientError, StatusError
from pyconsul.client.requests import Requests
from pyconsul.client.transport import Helper, Transport
from pyconsul.codec.duration import format_seconds
from pyconsul.system.retry import RetryPolicy

TTL_S = 15.0
RETRY = RetryPolicy(1.0)


def hidden_behind(raised: type[BaseException] | None) -> AbstractContextManager[object]:
    """Suppresses cleanup errors if the ``with`` block has raised, so that they do not mask its exception."""
    return suppress(ClientError) if raised is not None else nullcontext()


class AsyncSession:
    """A session that renews itself from ``begin`` to ``end``.

    ``alive`` becomes False when the session has ended, or may have: it could not be renewed for its TTL.
    """

    def __init__(
        self, requests: Requests, name: str = "", ttl_s: float = TTL_S, *, delete: bool = False,
        on_lost: Callable[[], None] = lambda: None,
    ) -> None:  # fmt: skip
        """``on_lost`` is called when ``alive`` becomes False, by whatever renews the session."""
        self._requests = requests
        self._name = name
        self._ttl_s = ttl_s
        self._behavior = "delete" if delete else "release"
        self._on_lost = on_lost
        self._helper: Helper | None = None
        self._alive_until = -math.inf
        self.id = ""

    @property
    def alive(self) -> bool:
        return bool(self.id) and self._requests.transport.now() < self._alive_until

    async def begin(self) -> None:
        requests = self._requests
        began = requests.transport.now()
        body = {"Name": self._name, "TTL": format_seconds(self._ttl_s), "Behavior": self._behavior}
        response = await requests.put_json("/v1/session/create", body)
        self.id = response.json_object()["ID"]
        self._alive_until = began + self._ttl_s
        self._helper = requests.transport.beside(self._renew)

    async def end(self) -> None:
        """Releases, or deletes, all keys that it has locked. If this is interrupted, they are free after the TTL."""
        session, self.id = self.id, ""  # nothing renews it from here on
        try:
            if self._helper is not None:
                await self._helper.stop()
        finally:
            if session:
                await self._requests.send("PUT", f"/v1/session/destroy/{session}")

    async def __aenter__(self) -> AsyncSession:
        await self.begin()
        return self

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        with hidden_behind(kind):
            await self.end()

    async def _renew(self, transport: Transport) -> None:
        """Renews the session periodically. A server that does not respond may be partitioned, so only the TTL
        decides.
        """
        part_s = self._ttl_s / 3
        requests = self._requests.beside(transport, part_s)
        path = f"/v1/session/renew/{self.id}"
        pause_s = part_s
        while self.alive:
            await transport.pause(pause_s)
            began = transport.now()
            try:
                await requests.send("PUT", path)
                self._alive_until = began + self._ttl_s
                pause_s = part_s
            except ClientError as error:
                if isinstance(error, StatusError) and error.code == 404:
                    self._alive_until = -math.inf
                pause_s = min(RETRY.delay(), part_s)
        self._on_lost()
