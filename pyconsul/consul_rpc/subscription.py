"""What ``subscribe.StateChangeSubscription/Subscribe`` tells: the instances of a service, and then each change."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import suppress
from typing import Any

import msgspec

from pyconsul.acl.authorizer import Authorizer
from pyconsul.api.own_requests import response_of
from pyconsul.api.query import ReadOptions
from pyconsul.codec import protobuf
from pyconsul.codec.protobuf import integer, sized
from pyconsul.codec.utf8 import to_text
from pyconsul.consul_rpc.endpoints import Asked, Endpoints, error_of, has_value, pieces_of, rows_in, told_by
from pyconsul.consul_rpc.health_messages import INSTANCE
from pyconsul.errors import CallerError, DecodeError
from pyconsul.http.response import Deferred, Response
from pyconsul.server.backend import ReadMode
from pyconsul.turns import Turns

TOPICS = {1: "GET /v1/health/service/{service}", 2: "GET /v1/health/connect/{service}"}
"""ServiceHealth and ServiceHealthConnect."""

UNKNOWN, INVALID, UNIMPLEMENTED, ABORTED = 2, 3, 12, 10
"""Codes of gRPC."""

EVENT_BYTES_MAX = 4 * 1024 * 1024
"""Client agents take twice as much. What changes at once has to be one event."""

BATCH_BYTES = 256 * 1024
"""The first state is sent in events of about this size."""

LOOK_SECONDS = 5.0
"""Between looks for what wakes no read, other rights and a restored snapshot: agents answer from what they know."""

DEREGISTERED = 1


class EndedError(Exception):
    """The stream ends with this code. After ABORTED, the client agent begins anew at once."""

    def __init__(self, code: int, text: str) -> None:
        super().__init__(text)
        self.code = code


class _Named(msgspec.Struct):
    Node: str


class _Identified(msgspec.Struct):
    ID: str


class _Identity(msgspec.Struct):
    """The part of an instance that tells it from others."""

    Node: _Named
    Service: _Identified


_identity = msgspec.json.Decoder(_Identity).decode
_decode = msgspec.json.decode

Key = tuple[str, str]


class Subscription:
    """``events`` gives all instances, the end of the snapshot, then what changes. It ends only by EndedError."""

    def __init__(self, endpoints: Endpoints, turns: Turns, request: bytes) -> None:
        try:
            fields = protobuf.read(request)
            subject = protobuf.read(_bytes(fields, 10))
            name, peer = _bytes(subject, 1) or _bytes(fields, 2), _bytes(subject, 4) or _bytes(fields, 8)
        except DecodeError as error:
            raise EndedError(INVALID, str(error)) from error
        topic = fields.get(1)
        if topic not in TOPICS:
            raise EndedError(UNIMPLEMENTED, f"this server does not tell changes of topic {topic!r}")
        if not name:
            raise EndedError(INVALID, "a subscription needs the name of a service")
        self._endpoint = TOPICS[int(topic)]
        self._name = name
        self._query = (("peer", to_text(peer)),) if peer else ()
        self._secret, self._datacenter = _bytes(fields, 3), _bytes(fields, 5)
        self._goes_on = bool(fields.get(4))
        self._endpoints = endpoints
        self._turns = turns
        self._known: dict[Key, int] = {}
        """What was told of each instance, as a hash."""
        self._basis: tuple[object, Authorizer | None] | None = None
        """With which the first read was answered."""
        self._is_outdated = False

    async def events(self) -> AsyncIterator[bytes]:
        if self._goes_on:
            yield integer(3, 1)  # what the client agent knows from before does not count
        response, index = await self._read(0)
        self._basis = self._basis_now()
        async for changes in self._changes(response, index):
            yield _event(index, changes)
        yield integer(1, index) + integer(2, 1)
        while True:
            before = index
            response, index = await self._read(before)
            if index < before:
                raise EndedError(ABORTED, "the state of this server was replaced by an older one")
            changes = b"".join([part async for part in self._changes(response, index)])
            if len(changes) > EVENT_BYTES_MAX:
                raise EndedError(ABORTED, "too much has changed for one event")
            if changes:
                yield _event(index, changes)

    async def _read(self, index: int) -> tuple[Response, int]:
        """Waits for a newer state than that of ``index``. Returns its index, too."""
        asked = Asked(self._endpoint, self._name, self._query, options=ReadOptions(ReadMode.STALE, index))
        answer = self._endpoints.ask(self._turns, asked, self._secret, self._datacenter)
        response = await (response_of(answer) if isinstance(answer, Response) else self._while_valid(answer))
        if self._is_outdated:
            raise EndedError(ABORTED, "the rights of the token have changed, or the state was replaced")
        if not has_value(response):
            raise EndedError(UNKNOWN, error_of(response))
        return response, max(1, told_by(response.head)["Index"])

    async def _while_valid(self, answer: Deferred) -> Response:
        """Waits for it, but no longer than what was told holds."""
        if self._basis is None:
            return await response_of(answer)
        loop = asyncio.get_running_loop()
        timer: asyncio.TimerHandle

        def look() -> None:
            nonlocal timer
            if self._basis_now() == self._basis:
                timer = loop.call_later(LOOK_SECONDS, look)
            else:
                self._is_outdated = True
                answer.hurry()

        timer = loop.call_later(LOOK_SECONDS, look)
        try:
            return await response_of(answer)
        finally:
            timer.cancel()

    def _basis_now(self) -> tuple[object, Authorizer | None]:
        """The epoch of the state, and the rights of the token if it needs some and is known here."""
        api, rights = self._endpoints.api(self._turns), None
        if api.resolver is not None:
            with suppress(CallerError):
                rights = api.resolver.resolve(to_text(self._secret)).authorizer
        return api.consensus.store.epoch, rights

    async def _changes(self, response: Response, index: int) -> AsyncIterator[bytes]:
        """What is not known yet, in parts."""
        gone = set(self._known)
        batch = bytearray()
        async for piece in pieces_of(response, self._turns.next):
            for rows in rows_in(piece):
                for row in rows:
                    batch += self._changed(row, gone, index)
                    if len(batch) >= BATCH_BYTES:
                        yield bytes(batch)
                        batch.clear()
                        await self._turns.next()
                await self._turns.next()
        if batch:
            yield bytes(batch)
        for key in gone:
            del self._known[key]
        if gone:
            yield b"".join(
                _change(index, integer(1, DEREGISTERED), {"Node": {"Node": node}, "Service": {"ID": service}})
                for node, service in sorted(gone)
            )

    def _changed(self, row: msgspec.Raw, gone: set[Key], index: int) -> bytes:
        """The instance, if it is new or not as it was. It is taken out of ``gone``."""
        identity, content = _identity(row), hash(bytes(row))
        key = (identity.Node.Node, identity.Service.ID)
        gone.discard(key)
        if self._known.get(key) == content:
            return b""
        self._known[key] = content
        return _change(index, b"", _decode(row))


def _event(index: int, changes: bytes) -> bytes:
    return integer(1, index) + sized(4, changes)


def _change(index: int, operation: bytes, instance: dict[str, Any]) -> bytes:
    return sized(1, integer(1, index) + sized(10, operation + INSTANCE(2, instance)))


def _bytes(fields: dict[int, int | bytes], number: int) -> bytes:
    value = fields.get(number, b"")
    if not isinstance(value, bytes):
        raise DecodeError(f"protobuf: field {number} is a number")
    return value
