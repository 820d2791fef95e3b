"""How callers that speak no HTTP ask this server's endpoints, and read what they answer."""

from __future__ import annotations

import json
import re
from collections.abc import AsyncIterator, Iterator
from contextlib import aclosing
from typing import Any, NamedTuple

import msgspec

from pyconsul.api.context import Api
from pyconsul.api.errors import FORWARDED_PREFIX
from pyconsul.api.query import DEFAULT_OPTIONS, ReadOptions
from pyconsul.api.routes import ROUTES
from pyconsul.codec.json import encode
from pyconsul.codec.utf8 import to_text
from pyconsul.errors import DecodeError
from pyconsul.net.http.response import JSON_HEAD, Deferred, Response, StreamedResponse
from pyconsul.rpc.consul import for_secondaries, mesh_reads, service_config, service_dump, token_resolution
from pyconsul.rpc.consul.large_replies import Pause
from pyconsul.rpc.forwarding.server_side import ForwardedHttp
from pyconsul.rpc.wire.calls import as_bytes
from pyconsul.rpc.wire.router import Neighbours
from pyconsul.system.time_slices import PART_ROWS, Turns

ENDPOINTS = {
    f"{method.decode()} {route.template}": endpoint
    for route in (
        *ROUTES,
        *for_secondaries.ROUTES,
        *mesh_reads.ROUTES,
        *token_resolution.ROUTES,
        service_config.ROUTE,
        service_dump.ROUTE,
        service_dump.AT_ADDRESS,
        service_dump.FOR_OTHERS,
    )
    for method, endpoint in route.endpoints.items()
}

_meta = re.compile(rb"X-Consul-(Index|Knownleader|Lastcontact|Results-Filtered-By-Acls): (\w+)\r\n", re.IGNORECASE)
_NOTHING_TO_DELETE = re.compile(r"Cannot find (.+) to delete")
"""Words of agents, which they say with 404 when a server has used others."""
_MS = 1_000_000
_rows = msgspec.json.Decoder(list[msgspec.Raw]).decode


class Asked(NamedTuple):
    """What is asked of an endpoint. ``endpoint``: method and path. ``body``: bytes as they are, all else is JSON.

    ``node``, ``client``: the name of the agent that was asked and the address of who asked it, where they count.
    """

    endpoint: str
    argument: bytes = b""
    query: tuple[tuple[str, str], ...] = ()
    body: Any = b""
    options: ReadOptions = DEFAULT_OPTIONS
    node: str = ""
    client: str = ""


class Endpoints:
    """Those of a server."""

    def __init__(self, http: ForwardedHttp, datacenter: str, neighbours: Neighbours | None = None) -> None:
        self.neighbours = neighbours
        """Those to whom calls for other datacenters are passed on."""
        self._http = http
        self._datacenter = datacenter.encode()

    def api(self, turns: Turns) -> Api:
        return self._http.api(turns)

    def ask(
        self,
        turns: Turns,
        asked: Asked,
        secret: bytes,
        datacenter: bytes,
        stream: AsyncIterator[bytes] | None = None,
    ) -> Response | Deferred:
        """``secret``: of the token. ``stream``: a body of any length.

        Raises DecodeError if JSON does not have what is asked.
        """
        return ENDPOINTS[asked.endpoint].ask(
            self._http.api(turns, asked.node),
            asked.argument,
            asked.options,
            datacenter="" if datacenter == self._datacenter else to_text(datacenter),
            token=to_text(secret),
            body=asked.body if isinstance(asked.body, bytes) else _json(asked.body),
            stream=stream,
            peer=asked.client,
            more=asked.query,
        )


def _json(value: Any) -> bytes:
    """Go's texts are any bytes: agents cut a check's output inside a letter. They go as they came, as over HTTP."""
    try:
        try:
            return encode(value)
        except UnicodeEncodeError:
            return as_bytes(json.dumps(value, ensure_ascii=False))
    except (TypeError, ValueError) as error:
        raise DecodeError(f"unreadable call: {error}") from error


async def pieces_of(response: Response, pause: Pause) -> AsyncIterator[bytes]:
    """The body as it is made, with time for others in between. Each piece of a long JSON list is a list."""
    if not isinstance(response, StreamedResponse):
        yield response.body
        return
    async with aclosing(response.pieces) as pieces:
        async for piece in pieces:
            if piece:
                yield piece
            await pause()


def rows_in(piece: bytes) -> Iterator[list[msgspec.Raw]]:
    """The items of a list, so many at a time as are quick to look at."""
    rows = _rows(piece)
    for begin in range(0, len(rows), PART_ROWS):
        yield rows[begin : begin + PART_ROWS]


async def whole_body(response: Response, turns: Turns) -> bytes:
    """The body of an answer that is no long list."""
    return b"".join([piece async for piece in pieces_of(response, turns.next)])


async def joined_body(response: Response, turns: Turns) -> bytes:
    """The same, also of a long list."""
    pieces = [piece async for piece in pieces_of(response, turns.next)]
    if len(pieces) < 2 or not response.is_json or not all(piece.startswith(b"[") for piece in pieces):
        return b"".join(pieces)
    return b"[%b]" % b",".join(piece[1:-1] for piece in pieces if len(piece) > 2)


def has_value(response: Response) -> bool:
    """Some errors are told in a value, as those of a transaction."""
    return response.status < 400 or JSON_HEAD in response.head


def error_of(response: Response) -> str:
    """Why there is no value. That it was a call that failed, client agents say by themselves."""
    text = to_text(response.body).removeprefix(FORWARDED_PREFIX)
    if missing := _NOTHING_TO_DELETE.fullmatch(text):
        return f"{missing[1]} does not exist: ACL not found"
    return text or f"status {response.status}"


def told_by(head: bytes) -> dict[str, Any]:
    """What a read tells of itself in the head of its answer, by Go's names."""
    found = {name.lower(): value for name, value in _meta.findall(head)}
    return {
        "Index": int(found.get(b"index", 0)),
        "KnownLeader": found.get(b"knownleader", b"true") == b"true",
        "LastContact": int(found.get(b"lastcontact", 0)) * _MS,
        "ResultsFilteredByACLs": b"results-filtered-by-acls" in found,
    }
