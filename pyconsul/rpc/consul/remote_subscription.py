"""Subscriptions to a service of a remote datacenter: forwarded as a stream, or polled if its servers do not stream."""

from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing

import msgspec

from pyconsul.api.blocking import response_of
from pyconsul.api.feed.subscriber import ResetError
from pyconsul.api.query import ReadOptions
from pyconsul.codec.duration import SECOND
from pyconsul.codec.utf8 import to_text
from pyconsul.errors import PyconsulError
from pyconsul.net.http.response import Response
from pyconsul.rpc.consul.endpoints import (
    EndpointRequest,
    RpcEndpoints,
    chunks_of,
    error_of,
    has_value,
    rows_in,
)
from pyconsul.rpc.consul.subscription_messages import (
    HEALTH_EVENTS,
    SERVICE_HEALTH,
    SERVICE_HEALTH_CONNECT,
    SUBSCRIBE,
    SubscribeRequest,
    deregistered,
    encode_request,
    registered,
)
from pyconsul.rpc.wire.calls import as_bytes
from pyconsul.rpc.wire.grpc_status import ABORTED, UNAVAILABLE, UNIMPLEMENTED, UNKNOWN, GrpcStatusError
from pyconsul.server.backend import ReadMode
from pyconsul.server.tokens import forwarded_secret
from pyconsul.system.time_slices import TimeSlices

POLL_SECONDS = 5.0
"""The wait time of each blocking query. It is short because only a new query reveals that the token's permissions have
changed in the remote datacenter."""

_ENDPOINTS = {
    SERVICE_HEALTH: "GET /v1/health/service/{service}",
    SERVICE_HEALTH_CONNECT: "GET /v1/health/connect/{service}",
}


class _Named(msgspec.Struct):
    Node: str


class _Identified(msgspec.Struct):
    ID: str


class _Identity(msgspec.Struct):
    """The fields that identify an instance."""

    Node: _Named
    Service: _Identified


_identity = msgspec.json.Decoder(_Identity).decode


async def remote_events(
    endpoints: RpcEndpoints, time_slices: TimeSlices, request: SubscribeRequest
) -> AsyncGenerator[bytes]:
    """Yields the framed gRPC events of a subscription to a remote datacenter. Raises GrpcStatusError when it fails."""
    wan_router = endpoints.router
    if wan_router is not None:
        secret = as_bytes(forwarded_secret(endpoints.api.resolver, to_text(request.secret)))
        forwarded, began = encode_request(msgspec.structs.replace(request, secret=secret)), False
        try:
            async with aclosing(wan_router.stream(to_text(request.datacenter), SUBSCRIBE, forwarded)) as pieces:
                async for piece in pieces:
                    began = True
                    yield piece
                    await time_slices.next()
            return
        except PyconsulError as error:
            if began:
                raise GrpcStatusError(UNAVAILABLE, str(error)) from error
        except GrpcStatusError as error:
            if began or error.code != UNIMPLEMENTED:
                raise
    try:
        async for event in _Poller(endpoints, time_slices, request).events():
            yield event
    except ResetError as error:
        raise GrpcStatusError(ABORTED, str(error)) from error


class _Poller:
    """An emulated subscription, which derives events from the differences between the results of blocking queries."""

    def __init__(self, endpoints: RpcEndpoints, time_slices: TimeSlices, request: SubscribeRequest) -> None:
        self._endpoints = endpoints
        self._time_slices = time_slices
        self._request = request
        self._sent: dict[tuple[str, str], int] = {}
        """Hash of each instance as last sent to the subscriber."""

    async def events(self) -> AsyncIterator[bytes]:
        if self._request.index:
            yield HEALTH_EVENTS.new_snapshot
        response, index = await self._read(0)
        async for changes in self._changes(response, index):
            yield HEALTH_EVENTS.snapshot(index, changes)
        yield HEALTH_EVENTS.end_of_snapshot(index)
        while True:
            before = index
            response, index = await self._read(before)
            if index < before:
                raise ResetError("the state of that datacenter was replaced by an older one")
            changes = [change async for some in self._changes(response, index) for change in some]
            if changes:
                yield HEALTH_EVENTS.event(index, changes)

    async def _read(self, index: int) -> tuple[Response, int]:
        """Runs a blocking query for a state newer than ``index``, and returns the response and its index."""
        request = self._request
        query = (("peer", to_text(request.peer)),) if request.peer else ()
        options = ReadOptions(ReadMode.STALE, index, int(POLL_SECONDS * SECOND))
        asked = EndpointRequest(_ENDPOINTS[request.topic], request.name, query, options=options)
        response = await response_of(
            self._endpoints.request(self._time_slices, asked, request.secret, request.datacenter)
        )
        if not has_value(response):
            raise GrpcStatusError(UNKNOWN, error_of(response))
        return response, response.info.index or 1

    async def _changes(self, response: Response, index: int) -> AsyncIterator[list[bytes]]:
        """Yields the encoded changes of instances since the previous response, in batches."""
        gone = set(self._sent)
        async for piece in chunks_of(response, self._time_slices.next):
            for rows in rows_in(piece):
                changes = []
                for row in rows:
                    identity, content = _identity(row), hash(bytes(row))
                    key = (identity.Node.Node, identity.Service.ID)
                    gone.discard(key)
                    if self._sent.get(key) != content:
                        self._sent[key] = content
                        changes.append(registered(index, bytes(row)))
                if changes:
                    yield changes
                await self._time_slices.next()
        for key in gone:
            del self._sent[key]
        if gone:
            yield [deregistered(index, *key) for key in sorted(gone)]
