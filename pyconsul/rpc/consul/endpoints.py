"""Calls this server's endpoints without HTTP, and reads their responses."""

import json
from collections.abc import AsyncIterator, Iterator
from contextlib import aclosing
from typing import Any, NamedTuple

import msgspec

from pyconsul.api.body_format import JSON, BodyFormat
from pyconsul.api.caller import Caller
from pyconsul.api.endpoint import Read
from pyconsul.api.feed.publisher import Publisher
from pyconsul.api.query import DEFAULT_OPTIONS, ReadOptions
from pyconsul.api.routes import ROUTES
from pyconsul.codec.duration import MILLISECOND
from pyconsul.codec.json import encode, raw_items
from pyconsul.codec.utf8 import to_text
from pyconsul.errors import DecodeError
from pyconsul.net.http.response import Deferred, Response, StreamedResponse
from pyconsul.net.http.response_info import ResponseInfo
from pyconsul.peer_errors import without_rpc_prefix
from pyconsul.rpc.consul import (
    legacy_chain,
    legacy_intentions,
    mesh_reads,
    replication,
    service_config,
    service_dump,
    token_resolution,
)
from pyconsul.rpc.consul.large_replies import Pause
from pyconsul.rpc.wire.calls import as_bytes
from pyconsul.rpc.wire.router import WanRouter
from pyconsul.system.time_slices import BATCH_ROWS, TimeSlices
from pyconsul.telemetry.names import RPC_QUERY

ALL_ROUTES = (
    *ROUTES,
    *replication.ROUTES,
    *mesh_reads.ROUTES,
    *token_resolution.ROUTES,
    legacy_chain.ROUTE,
    legacy_intentions.ROUTE,
    service_config.ROUTE,
    service_dump.ROUTE,
    service_dump.AT_ADDRESS,
    service_dump.FOR_OTHERS,
)
"""The routes of the HTTP API, and the internal routes that only RPC can reach."""
ENDPOINTS = {
    f"{method.decode()} {route.template}": endpoint
    for route in ALL_ROUTES
    for method, endpoint in route.endpoints.items()
}


class EndpointRequest(NamedTuple):
    """A request to an API endpoint that does not go through HTTP.

    ``endpoint`` is the HTTP method and the path template. ``body`` is bytes, or a value to encode as JSON. ``node`` is
    the name of the calling agent and ``client`` the address of that agent's client; prepared queries use both.
    """

    endpoint: str
    argument: bytes = b""
    query: tuple[tuple[str, str], ...] = ()
    body: Any = b""
    options: ReadOptions = DEFAULT_OPTIONS
    node: str = ""
    client: str = ""


class RpcEndpoints:
    """The interface through which RPC calls reach this server's API endpoints."""

    def __init__(self, publisher: Publisher, datacenter: str, router: WanRouter | None = None) -> None:
        self.router = router
        """Forwards calls for remote datacenters."""
        self.api = publisher.api
        self._datacenter = datacenter.encode()
        self.publisher = publisher
        self._queries = self.api.metrics.count(RPC_QUERY)

    def is_local(self, datacenter: bytes) -> bool:
        return datacenter in (b"", self._datacenter)

    def request(
        self,
        time_slices: TimeSlices,
        request: EndpointRequest,
        secret: bytes,
        datacenter: bytes,
        stream: AsyncIterator[bytes] | None = None,
        body_format: BodyFormat = JSON,
    ) -> Response | Deferred:
        """Invokes an endpoint, and returns its response or a ``Deferred`` for it.

        ``secret`` is the caller's ACL token. ``stream`` is a streamed request body of any length. Raises DecodeError if
        ``request.body`` cannot be encoded as JSON.
        """
        endpoint = ENDPOINTS[request.endpoint]
        self._queries.total += isinstance(endpoint, Read)
        return endpoint.invoke(
            Caller(self.api, time_slices, request.node),
            request.argument,
            request.options,
            datacenter="" if datacenter == self._datacenter else to_text(datacenter),
            token=to_text(secret),
            body=request.body if isinstance(request.body, bytes) else _json(request.body),
            stream=stream,
            peer=request.client,
            more=request.query,
            body_format=body_format,
        )


def _json(value: Any) -> bytes:
    """Encodes a request body as JSON, passing invalid UTF-8 through, as the HTTP API allows.

    Go's strings may hold any bytes. For example, agents may truncate a check's output in the middle of a character.
    """
    try:
        try:
            return encode(value)
        except UnicodeEncodeError:
            return as_bytes(json.dumps(value, ensure_ascii=False))
    except (TypeError, ValueError) as error:
        raise DecodeError(f"unreadable call: {error}") from error


async def chunks_of(response: Response, pause: Pause) -> AsyncIterator[bytes]:
    """Yields a response body in chunks, pausing after each. Each chunk of a long JSON array is itself an array."""
    if not isinstance(response, StreamedResponse):
        yield response.body
        return
    async with aclosing(response.pieces) as chunks:
        async for chunk in chunks:
            if chunk:
                yield chunk
            await pause()


def rows_in(chunk: bytes) -> Iterator[list[msgspec.Raw]]:
    """Yields the undecoded items of a JSON array, in batches that are small enough for one time slice."""
    rows = raw_items(chunk)
    for begin in range(0, len(rows), BATCH_ROWS):
        yield rows[begin : begin + BATCH_ROWS]


async def whole_body(response: Response, time_slices: TimeSlices) -> bytes:
    """Reads a whole response body by concatenating its chunks. A chunked JSON array needs ``joined_body`` instead."""
    return b"".join([chunk async for chunk in chunks_of(response, time_slices.next)])


async def joined_body(response: Response, time_slices: TimeSlices) -> bytes:
    """Reads a whole response body. The chunks of a long JSON array are merged into one array."""
    chunks = [chunk async for chunk in chunks_of(response, time_slices.next)]
    if len(chunks) < 2 or not response.is_json or not all(chunk.startswith(b"[") for chunk in chunks):
        return b"".join(chunks)
    return b"[%b]" % b",".join(chunk[1:-1] for chunk in chunks if len(chunk) > 2)


def has_value(response: Response) -> bool:
    """Returns whether a response carries an RPC result rather than an error message.

    An error response with a JSON body, such as that of a failed transaction, counts as a result.
    """
    return response.status < 400 or response.is_json


def error_of(response: Response) -> str:
    """Returns the RPC error message for a failed response, without the ``rpc error`` prefix that client agents add."""
    return without_rpc_prefix(to_text(response.body)) or f"status {response.status}"


def query_meta(info: ResponseInfo) -> dict[str, Any]:
    """Returns Consul's ``QueryMeta`` fields for a response. A paginated KV listing may also have ``NextAfter``."""
    return {
        "Index": info.index or 0,
        "KnownLeader": info.known_leader is not False,
        "LastContact": info.last_contact_ms * MILLISECOND,
        "ResultsFilteredByACLs": info.filtered_by_acls,
        **({"NextAfter": info.next_after} if info.next_after else {}),
    }
