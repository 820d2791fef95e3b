"""``subscribe.StateChangeSubscription/Subscribe``: streams a snapshot of a service's instances, then each change."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing, suppress
from typing import Any

import msgspec

from pyconsul.acl.authorizer import MANAGE_ALL
from pyconsul.api.in_process import response_of
from pyconsul.api.query import ReadOptions
from pyconsul.codec import protobuf
from pyconsul.codec.duration import SECOND
from pyconsul.codec.protobuf import framed, integer, sized, text
from pyconsul.codec.utf8 import to_text
from pyconsul.errors import CallerError, DecodeError, PyconsulError
from pyconsul.model.catalog import write_health
from pyconsul.net.http.response import Response
from pyconsul.rpc.consul.endpoints import (
    EndpointRequest,
    Endpoints,
    chunks_of,
    error_of,
    has_value,
    query_meta,
    rows_in,
)
from pyconsul.rpc.consul.grpc_stream import GrpcStream, send_in_task
from pyconsul.rpc.wire.grpc_status import ABORTED, INVALID, UNAVAILABLE, UNIMPLEMENTED, UNKNOWN, GrpcStatusError
from pyconsul.rpc.wire.router import WanRouter
from pyconsul.server.backend import ReadMode
from pyconsul.server.tokens import resolve_token
from pyconsul.system.time_slices import TimeSlices

SUBSCRIBE = b"/subscribe.StateChangeSubscription/Subscribe"

TOPICS = {1: "GET /v1/health/service/{service}", 2: "GET /v1/health/connect/{service}"}
"""ServiceHealth and ServiceHealthConnect."""

EVENT_BYTES_MAX = 4 * 1024 * 1024
"""Client agents accept twice as much. Changes at one index must be one event."""

BATCH_BYTES = 256 * 1024
"""The snapshot is sent in batches of about this size."""

RECHECK_SECONDS = 5.0
"""How often to check for revoked permissions and restored snapshots. ACL changes wake no blocking query, and agents
serve from their materialized view.
"""

DEREGISTERED = 1


class _Named(msgspec.Struct):
    Node: str


class _Identified(msgspec.Struct):
    ID: str


class _Identity(msgspec.Struct):
    """The fields that identify an instance."""

    Node: _Named
    Service: _Identified


_identity = msgspec.json.Decoder(_Identity).decode
_decode = msgspec.json.decode

Key = tuple[str, str]


def subscribe(endpoints: Endpoints, time_slices: TimeSlices, request: bytes, stream: GrpcStream) -> None:
    """Raises GrpcStatusError."""
    send_in_task(stream, Subscription(endpoints, time_slices, request).pieces())


class Subscription:
    """``pieces`` yields the events: all instances, the end of the snapshot, then changes. It ends with an error."""

    def __init__(self, endpoints: Endpoints, time_slices: TimeSlices, request: bytes) -> None:
        try:
            fields = protobuf.read(request)
            subject = protobuf.read(_bytes(fields, 10))
            name, peer = _bytes(subject, 1) or _bytes(fields, 2), _bytes(subject, 4) or _bytes(fields, 8)
            self._secret, self._datacenter = _bytes(fields, 3), _bytes(fields, 5)
        except DecodeError as error:
            raise GrpcStatusError(INVALID, str(error)) from error
        topic = fields.get(1)
        if topic not in TOPICS:
            raise GrpcStatusError(UNIMPLEMENTED, f"this server does not tell changes of topic {topic!r}")
        if not name:
            raise GrpcStatusError(INVALID, "a subscription needs the name of a service")
        self._topic, self._name, self._peer = int(topic), name, peer
        self._index = index if isinstance(index := fields.get(4, 0), int) else 0
        """The last index that the subscriber has received."""
        self._endpoints = endpoints
        self._time_slices = time_slices
        self._sent: dict[Key, int] = {}
        """Hash of each instance as last sent to the subscriber."""
        self._basis: object = None
        """The store's epoch and the token's permissions at the time of the snapshot."""
        self._wait_ns = 0

    async def pieces(self) -> AsyncGenerator[bytes, None]:
        """The framed events."""
        wan_router, datacenter = self._endpoints.router, to_text(self._datacenter)
        if wan_router is not None and datacenter not in ("", wan_router.datacenter):
            began = False
            try:
                async with aclosing(wan_router.stream(datacenter, SUBSCRIBE, self._forwarded(wan_router))) as pieces:
                    async for piece in pieces:
                        began = True
                        yield piece
                        await self._time_slices.next()
                return
            except PyconsulError as error:
                if began:
                    raise GrpcStatusError(UNAVAILABLE, str(error)) from error
            except GrpcStatusError as error:
                if began or error.code != UNIMPLEMENTED:
                    raise
            # Its servers do not stream. Only a new query shows that permissions have changed there.
            self._wait_ns = int(RECHECK_SECONDS * SECOND)
        async for event in self._events():
            yield framed(event)

    def _forwarded(self, wan_router: WanRouter) -> bytes:
        """The request for the remote datacenter's servers. Older ones read the service name from field 2."""
        secret = wan_router.forwarded_secret(to_text(self._secret))
        subject = sized(1, self._name) + sized(4, self._peer)
        return b"".join(
            (
                integer(1, self._topic), sized(2, self._name), text(3, secret), integer(4, self._index),
                sized(5, self._datacenter), sized(8, self._peer), sized(10, subject),
            )
        )  # fmt: skip

    async def _events(self) -> AsyncIterator[bytes]:
        if self._index:
            yield integer(3, 1)  # NewSnapshotToFollow: the subscriber must discard its view
        self._basis = await self._basis_now()
        response, index = await self._read(0)
        async for changes in self._changes(response, index):
            yield _event(index, changes)
        yield integer(1, index) + integer(2, 1)
        while True:
            before = index
            response, index = await self._read(before)
            if index < before:
                raise GrpcStatusError(ABORTED, "the state of this server was replaced by an older one")
            changes = b"".join([part async for part in self._changes(response, index)])
            if len(changes) > EVENT_BYTES_MAX:
                raise GrpcStatusError(ABORTED, "too much has changed for one event")
            if changes:
                yield _event(index, changes)

    async def _read(self, index: int) -> tuple[Response, int]:
        """A blocking query for a state newer than ``index``. Also returns the new index."""
        query = (("peer", to_text(self._peer)),) if self._peer else ()
        options = ReadOptions(ReadMode.STALE, index, self._wait_ns)
        asked = EndpointRequest(TOPICS[self._topic], self._name, query, options=options)
        reading = asyncio.ensure_future(
            response_of(self._endpoints.request(self._time_slices, asked, self._secret, self._datacenter))
        )
        try:
            while True:
                await asyncio.wait([reading], timeout=RECHECK_SECONDS)
                if await self._basis_now() != self._basis:
                    raise GrpcStatusError(ABORTED, "the rights of the token have changed, or the state was replaced")
                if reading.done():
                    break
        finally:
            reading.cancel()
        response = reading.result()
        if not has_value(response):
            raise GrpcStatusError(UNKNOWN, error_of(response))
        return response, max(1, query_meta(response.head)["Index"])

    async def _basis_now(self) -> object:
        """The store's epoch, and the token's permissions if ACLs are enabled and it is valid here."""
        api, permissions = self._endpoints.api(self._time_slices), None
        if api.resolver is not None:
            with suppress(CallerError):
                access = await resolve_token(api.resolver, to_text(self._secret))
                permissions = access.accessor_id, access.authorizer is MANAGE_ALL, access.authorizer.rules
        return api.consensus.store.epoch, permissions

    async def _changes(self, response: Response, index: int) -> AsyncIterator[bytes]:
        """The changes since the last response, in batches."""
        gone = set(self._sent)
        batch = bytearray()
        async for piece in chunks_of(response, self._time_slices.next):
            for rows in rows_in(piece):
                for row in rows:
                    batch += self._changed(row, gone, index)
                    if len(batch) >= BATCH_BYTES:
                        yield bytes(batch)
                        batch.clear()
                        await self._time_slices.next()
                await self._time_slices.next()
        if batch:
            yield bytes(batch)
        for key in gone:
            del self._sent[key]
        if gone:
            yield b"".join(
                _change(index, integer(1, DEREGISTERED), {"Node": {"Node": node}, "Service": {"ID": service}})
                for node, service in sorted(gone)
            )

    def _changed(self, row: msgspec.Raw, gone: set[Key], index: int) -> bytes:
        """The event for an instance if it is new or changed. Removes it from ``gone``."""
        identity, content = _identity(row), hash(bytes(row))
        key = (identity.Node.Node, identity.Service.ID)
        gone.discard(key)
        if self._sent.get(key) == content:
            return b""
        self._sent[key] = content
        return _change(index, b"", _decode(row))


def _event(index: int, changes: bytes) -> bytes:
    return integer(1, index) + sized(4, changes)


def _change(index: int, operation: bytes, instance: dict[str, Any]) -> bytes:
    return sized(1, integer(1, index) + sized(10, operation + write_health(2, instance)))


def _bytes(fields: dict[int, int | bytes], number: int) -> bytes:
    value = fields.get(number, b"")
    if not isinstance(value, bytes):
        raise DecodeError(f"protobuf: field {number} is a number")
    return value
