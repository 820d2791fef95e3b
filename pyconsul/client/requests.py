"""Requests to an agent, sent again while that is safe."""

from __future__ import annotations

import math
from collections.abc import AsyncIterator, Callable, Sequence
from typing import Any

from pyconsul.client.http.client import Answer
from pyconsul.client.http.errors import ClientError, RequestError, StatusError
from pyconsul.client.remedies import with_notes
from pyconsul.client.transport import Call, Query, Transport

PAUSE_FIRST_S = 0.1
PAUSE_MAX_S = 1.0
TOLD_AFTER_S = 0.5
"""Shorter disturbances, such as an election, are not worth a message."""
WAIT_S = 60.0
"""How long one blocking query waits for a change before it is sent again."""
WAIT_MIN_S = 0.001
"""Less is sent as zero, which stands for several minutes."""
WAIT_SLACK_S = 15.0
"""An agent adds up to a sixteenth to the time of a blocking query, and the network its own."""

NOTHING_DONE = (
    "No cluster leader", "rpc error getting client:", "No path to datacenter",
    "node is not the leader", "leadership transfer in progress",
)  # fmt: skip
"""Errors of servers that have not carried out the request."""
MISSING = 404
TOO_MANY_REQUESTS = 429


class PermissionDenied(StatusError):
    """The token may not do this, or is unknown."""


def status_error(answer: Answer) -> StatusError:
    return (PermissionDenied if answer.status == 403 else StatusError)(answer.status, answer.body)


class Requests:
    """``retry_s``: how long a request is sent again when the agent or the leader is away. It is sent again when
    nothing was done, and a read in any case. ``tell``: takes the reason, once, when that lasts.
    """

    def __init__(
        self, transport: Transport, datacenter: str = "", timeout_s: float = 10.0, retry_s: float = 15.0,
        tell: Callable[[str], object] | None = None,
    ) -> None:  # fmt: skip
        self.transport = transport
        self._query = (("dc", datacenter),) if datacenter else ()
        self._datacenter = datacenter
        self._timeout_s = timeout_s
        self._retry_s = retry_s
        self._tell = tell

    def beside(self, transport: Transport, timeout_s: float) -> Requests:
        """Requests for work beside the caller, with a transport of its own, that decides itself what to send again."""
        return Requests(transport, self._datacenter, timeout_s, retry_s=0.0)

    async def send(
        self, method: str, path: str, query: Query = (), body: bytes | None = None, *,
        refused: int = 0, wait_s: float = 0.0, retry_s: float | None = None, again: bool = False,
    ) -> Answer:  # fmt: skip
        """Raises ClientError for any other status than 200 and ``refused``, and for paths that agents take for others.

        ``wait_s``: how long the agent may wait for a change before it answers. ``again``: it may be carried out twice.
        """
        again = again or method == "GET"
        if _is_unclean(path):
            raise ClientError(f"agents take {path} for another path; a transaction can name such a key")
        timeout_s = self._timeout_s + (wait_s + wait_s / 16 + WAIT_SLACK_S if wait_s else 0.0)
        call = Call(method, path, [*query, *self._query], body, timeout_s)
        began = self.transport.now()
        deadline = began + (self._retry_s if retry_s is None else retry_s)
        pause_s, told = PAUSE_FIRST_S, False
        while True:
            error: ClientError
            try:
                answer = await self.transport.request(call)
                if answer.status in (200, refused):
                    return answer
                error = status_error(answer)
            except RequestError as failure:
                error = failure
            if not _is_safe(again, error) or self.transport.now() + pause_s > deadline:
                raise error
            if self._tell is not None and not told and self.transport.now() + pause_s > began + TOLD_AFTER_S:
                told = True
                limit = "until that changes" if deadline == math.inf else f"for {deadline - began:g} s"
                self._tell(f"{with_notes(error)}. Trying again {limit}")
            await self.transport.pause(pause_s)
            pause_s = min(PAUSE_MAX_S, 2 * pause_s)

    async def read(self, path: str, query: Query = ()) -> Answer:
        """A read whose path may be missing (404)."""
        return await self.send("GET", path, query, refused=MISSING)

    async def watch(self, path: str, query: Query) -> AsyncIterator[Answer]:
        """The answer now, and again whenever there may be another one. Once there was one, servers may be away for any
        time: then they are asked until they are back."""
        index, retry_s = 0, None
        while True:
            answer = await self.changed(path, query, index, retry_s=retry_s)
            yield answer
            # A lower index is that of a server with other data, whose next answer is wanted at once.
            index, retry_s = max(answer.index, 1) if answer.index >= index else 0, math.inf

    async def changed(
        self, path: str, query: Query, index: int, wait_s: float = WAIT_S, retry_s: float | None = None
    ) -> Answer:
        """The answer once its index is another one than ``index``, or after a while; at once for 0."""
        if not index or wait_s < WAIT_MIN_S:
            return await self.send("GET", path, query, refused=MISSING, retry_s=retry_s)
        wait = [("index", str(index)), ("wait", f"{wait_s:.3f}s")]
        return await self.send("GET", path, [*query, *wait], refused=MISSING, wait_s=wait_s, retry_s=retry_s)

    async def put_json(self, path: str, body: object = None) -> Answer:
        return await self.send("PUT", path, (), None if body is None else encode(body))


def encode(value: object) -> bytes:
    import json

    return json.dumps(value).encode()


def objects(answer: Answer) -> Sequence[dict[str, Any]]:
    """The objects of a list, none when it is missing."""
    return [] if answer.status == MISSING else answer.json_objects()


def _is_unclean(path: str) -> bool:
    """Whether it has parts that agents leave out: ``//``, ``/./``, ``/../``."""
    *folders, last = path.split("/")[1:]
    return "" in folders or any(part in (".", "..") for part in (*folders, last))


def _is_safe(again: bool, error: ClientError) -> bool:
    if isinstance(error, RequestError):
        return again or not error.sent
    if isinstance(error, StatusError):
        text = error.body.decode("utf-8", "replace")
        if error.code == TOO_MANY_REQUESTS or any(each in text for each in NOTHING_DONE):
            return True
        return again and error.code >= 500
    return False
