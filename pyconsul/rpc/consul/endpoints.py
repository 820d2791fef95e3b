"""Calls this server's endpoints without HTTP, and reads their responses."""

from __future__ import annotations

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
    legacy_intentions.ROUTE,
    service_config.ROUTE,
    service_dump.ROUTE,
    service_dump.AT_ADDRESS,
    service_dump.FOR_OTHERS,
)
"""Those of HTTP, and those that only RPC reaches."""
ENDPOINTS = {
    f"{method.decode()} {route.template}": endpoint
    for route in ALL_ROUTES
    for method, endpoint in route.endpoints.items()
}


class EndpointRequest(NamedTuple):
    """A request to an endpoint. ``endpoint``: method and path. ``body``: bytes, or a value for JSON.

    ``node``, ``client``: the name of the calling agent and the address of its client, for prepared queries.
    """

    endpoint: str
    argument: bytes = b""
    query: tuple[tuple[str, str], ...] = ()
    body: Any = b""
    options: ReadOptions = DEFAULT_OPTIONS
    node: str = ""
    client: str = ""


class RpcEndpoints:
    """The endpoints of a server."""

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
        """``secret``: of the token. ``stream``: a body of any length.

        Raises DecodeError if the body cannot be encoded as JSON.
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
    """Go's strings are any bytes: agents truncate a check's output inside a character. They pass, as over HTTP."""
    try:
        try:
            return encode(value)
        except UnicodeEncodeError:
            return as_bytes(json.dumps(value, ensure_ascii=False))
    except (TypeError, ValueError) as error:
        raise DecodeError(f"unreadable call: {error}") from error


async def chunks_of(response: Response, pause: Pause) -> AsyncIterator[bytes]:
    """The body in chunks, with a pause after each. Each chunk of a long JSON list is a list."""
    if not isinstance(response, StreamedResponse):
        yield response.body
        return
    async with aclosing(response.pieces) as chunks:
        async for chunk in chunks:
            if chunk:
                yield chunk
            await pause()


def rows_in(chunk: bytes) -> Iterator[list[msgspec.Raw]]:
    """The items of a list, in batches that fit a time slice."""
    rows = raw_items(chunk)
    for begin in range(0, len(rows), BATCH_ROWS):
        yield rows[begin : begin + BATCH_ROWS]


async def whole_body(response: Response, time_slices: TimeSlices) -> bytes:
    """The body of a response that is no long list."""
    return b"".join([chunk async for chunk in chunks_of(response, time_slices.next)])


async def joined_body(response: Response, time_slices: TimeSlices) -> bytes:
    """The same, also of a long list."""
    chunks = [chunk async for chunk in chunks_of(response, time_slices.next)]
    if len(chunks) < 2 or not response.is_json or not all(chunk.startswith(b"[") for chunk in chunks):
        return b"".join(chunks)
    return b"[%b]" % b",".join(chunk[1:-1] for chunk in chunks if len(chunk) > 2)


def has_value(response: Response) -> bool:
    """Some errors come as a JSON value, such as those of a transaction."""
    return response.status < 400 or response.is_json


def error_of(response: Response) -> str:
    """The RPC error for a response without a value. Client agents add the prefix themselves."""
    return without_rpc_prefix(to_text(response.body)) or f"status {response.status}"


def query_meta(info: ResponseInfo) -> dict[str, Any]:
    """Consul's ``QueryMeta``. A page of keys may add ``NextAfter``."""
    return {
        "Index": info.index or 0,
        "KnownLeader": info.known_leader is not False,
        "LastContact": info.last_contact_ms * MILLISECOND,
        "ResultsFilteredByACLs": info.filtered_by_acls,
        **({"NextAfter": info.next_after} if info.next_after else {}),
    }
