"""Compatibility with pyconsul's first release (data format 1), whose client-server messages are different.

That release does not stream bodies; only large responses are fetched in parts. Its agents have no ACL tokens. To drop
support, remove this module, its tests, and the places that register it.
"""

from __future__ import annotations

from functools import partial

import msgspec

from pyconsul.errors import RpcError
from pyconsul.formats import FORMAT_1
from pyconsul.net.connection import FrameConnection
from pyconsul.net.method import Method
from pyconsul.net.rpc import Reply, RpcFailure, RpcServer
from pyconsul.net.rpc_client import RpcClient
from pyconsul.rpc.forwarding.anti_entropy import CLIENT_APPLY, CLIENT_CATALOG, AntiEntropyHandlers, CatalogSlice
from pyconsul.rpc.forwarding.http_messages import HTTP, HTTP_BODY, HTTP_CALL, HTTP_END, HttpAnswer, HttpCall
from pyconsul.rpc.forwarding.http_service import HttpService
from pyconsul.server.backend import ReadMode

PART_BYTES = 1024 * 1024
REQUEST_BYTES_MAX = 32 * 1024 * 1024

encode = msgspec.msgpack.Encoder().encode


class FirstCall(msgspec.Struct, array_like=True, forbid_unknown_fields=True):
    """A forwarded HTTP request in the first release's format: an ``HttpCall`` without streaming."""

    id: int
    node: str
    method: bytes
    target: bytes
    headers: dict[bytes, bytes]
    body: bytes | None
    announced: int | None


class FirstAnswer(msgspec.Struct, array_like=True):
    """An HTTP response in the first release's format. ``body`` is the first part of a body of ``size`` bytes."""

    status: int
    head: bytes
    is_json: bool
    size: int
    body: bytes


CALL = Method[FirstCall, FirstAnswer](HTTP, FORMAT_1)
PART = Method[tuple[int, int], bytes]("http.part", FORMAT_1)
"""The method that fetches the next part of a large response body, given the request's ID and an offset."""
APPLY = Method[bytes, bytes](CLIENT_APPLY.name, FORMAT_1)
CATALOG = Method[tuple[str, ReadMode], CatalogSlice](CLIENT_CATALOG.name, FORMAT_1)


class FirstReleaseHandlers:
    """Serves client agents of the first release."""

    def __init__(self, rpc: RpcServer, http: HttpService, own: AntiEntropyHandlers) -> None:
        self._http = http
        self._bodies: dict[FrameConnection, dict[int, bytes]] = {}
        """Response bodies with parts left to fetch."""
        rpc.register_legacy(CALL, self._on_call)
        rpc.register_legacy(PART, self._on_part)
        rpc.register_legacy(APPLY, lambda _, command, reply: own.on_apply(("", command), reply))
        rpc.register_legacy(CATALOG, lambda _, asked, reply: own.on_catalog(("", *asked), reply))
        rpc.register_connected(HTTP_END, self._on_end)
        rpc.on_close(self._on_close)

    def _on_call(self, connection: FrameConnection, first: FirstCall, reply: Reply) -> None:
        first.headers.pop(b"accept-encoding", None)  # Such a client agent compresses the response itself.
        call = HttpCall(
            first.id, first.node, first.method, first.target, first.headers, first.body, first.announced, False
        )
        self._http.on_call(connection, call, partial(self._on_reply, connection, call.id, reply))

    def _on_reply(
        self, connection: FrameConnection, number: int, reply: Reply, failure: RpcFailure | None, result: bytes
    ) -> None:
        if failure is not None:
            reply(failure, b"")
            return
        answer = HTTP_CALL.read_result(result)
        pieces = [answer.body]

        def collect(failure: RpcFailure | None, piece: bytes) -> None:
            pieces.append(piece)
            if failure is not None:
                reply(failure, b"")
            elif piece:
                self._http.on_piece(connection, number, collect)
            else:
                body = b"".join(pieces)
                if len(body) > PART_BYTES and not connection.closed:
                    self._bodies.setdefault(connection, {})[number] = body
                first = FirstAnswer(answer.status, answer.head, answer.is_json, len(body), body[:PART_BYTES])
                reply(None, encode(first))

        if answer.streamed:
            self._http.on_piece(connection, number, collect)
        else:
            collect(None, b"")

    def _on_part(self, connection: FrameConnection, asked: tuple[int, int], reply: Reply) -> None:
        number, offset = asked
        bodies = self._bodies.get(connection, {})
        body = bodies.get(number, b"")
        if not 0 <= offset < len(body):
            reply(RpcFailure("other", "no such part of an answer"), b"")
            return
        if offset + PART_BYTES >= len(body):
            del bodies[number]
        reply(None, body[offset : offset + PART_BYTES])

    def _on_close(self, connection: FrameConnection) -> None:
        self._bodies.pop(connection, None)

    def _on_end(self, connection: FrameConnection, argument: tuple[int, bool], reply: Reply) -> None:
        self._bodies.get(connection, {}).pop(argument[0], None)
        self._http.on_end(connection, argument, reply)


class FirstReleaseAdapter:
    """Translates calls for a server of the first release. A ``LegacyAdapter`` (net/rpc_client.py)."""

    def __init__(self, client: RpcClient) -> None:
        self._client = client
        self._uploads: dict[int, tuple[int, HttpCall, bytearray]] = {}
        """Requests whose bodies are incomplete: the call's number, the request, and the bytes received so far."""
        self._translators = {
            HTTP: self._http,
            HTTP_BODY.name: self._body,
            HTTP_END.name: self._end,
            CLIENT_APPLY.name: self._apply,
            CLIENT_CATALOG.name: self._catalog,
        }

    def handles(self, number: int, name: str, argument: bytes) -> bool:
        translate = self._translators.get(name)
        if translate is None:
            return False
        translate(number, argument)
        return True

    def _http(self, number: int, argument: bytes) -> None:
        call = HTTP_CALL.read(argument)
        if call.streamed:
            self._uploads[call.id] = number, call, bytearray()
        else:
            self._send(number, call, call.body)

    def _body(self, number: int, argument: bytes) -> None:
        id_, piece, is_last = HTTP_BODY.read(argument)
        if id_ not in self._uploads:
            self._client.complete(number, RpcFailure("other", "nobody reads this body any more"), b"")
            return
        asked, call, body = self._uploads[id_]
        body += piece
        if len(body) > REQUEST_BYTES_MAX:
            del self._uploads[id_]
            text = f"the server {self._client.address} takes no requests of more than {REQUEST_BYTES_MAX} bytes"
            self._client.complete(asked, RpcFailure("other", f"{text}: upgrade it"), b"")
        elif is_last:
            del self._uploads[id_]
            self._send(asked, call, bytes(body))
        self._client.complete(number, None, b"")

    def _end(self, number: int, argument: bytes) -> None:
        asked = HTTP_END.read(argument)
        self._uploads.pop(asked[0], None)
        self._client.send_legacy(HTTP_END, asked, partial(self._client.complete, number))

    def _apply(self, number: int, argument: bytes) -> None:
        _, command = CLIENT_APPLY.read(argument)
        self._client.send_legacy(APPLY, command, partial(self._client.complete, number))

    def _catalog(self, number: int, argument: bytes) -> None:
        _, node, mode = CLIENT_CATALOG.read(argument)
        self._client.send_legacy(CATALOG, (node, mode), partial(self._client.complete, number))

    def _send(self, number: int, call: HttpCall, body: bytes | None) -> None:
        first = FirstCall(call.id, call.node, call.method, call.target, call.headers, body, call.announced)
        self._client.send_legacy(CALL, first, partial(self._on_reply, number, call.id))

    def _on_reply(self, number: int, id_: int, failure: RpcFailure | RpcError | None, result: bytes) -> None:
        if failure is not None:
            self._client.complete(number, failure, b"")
            return
        answer = CALL.read_result(result)
        body = bytearray()

        def collect(failure: RpcFailure | RpcError | None, part: bytes) -> None:
            body.extend(part)
            if failure is not None:
                self._client.complete(number, failure, b"")
            elif len(body) < answer.size:
                self._client.send_legacy(PART, (id_, len(body)), collect)
            else:
                whole = HttpAnswer(answer.status, answer.head, answer.is_json, bytes(body))
                self._client.complete(number, None, encode(whole))

        collect(None, answer.body)


OLDER = {FORMAT_1: FirstReleaseAdapter}
"""The adapters with which ``RpcClient`` talks to older servers, by their data format."""
