"""Checks over HTTP/2: the gRPC health checking protocol, and H2PING."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import cache
from typing import TYPE_CHECKING
from urllib.parse import unquote

from pyconsul.codec import protobuf
from pyconsul.errors import DecodeError
from pyconsul.local.check_sockets import address_of, close
from pyconsul.local.definitions import CheckDefinition, Result
from pyconsul.model.catalog import CRITICAL, PASSING
from pyconsul.net.dial import dial_error_text
from pyconsul.system.lazy_import import import_in_thread
from pyconsul.system.pem import verifying_context

if TYPE_CHECKING:
    from h2.connection import H2Connection
    from h2.events import Event

READ_BYTES = 65_536
RESPONSE_BYTES_MAX = 65_536
STREAM = 1
PING = b"pyconsul"

CODES = (
    "OK", "Canceled", "Unknown", "InvalidArgument", "DeadlineExceeded", "NotFound", "AlreadyExists", "PermissionDenied",
    "ResourceExhausted", "FailedPrecondition", "Aborted", "OutOfRange", "Unimplemented", "Internal", "Unavailable",
    "DataLoss", "Unauthenticated",
)  # fmt: skip
"""The names of gRPC's status codes, by their numbers."""

SERVING_STATUSES = ("UNKNOWN", "SERVING", "NOT_SERVING", "SERVICE_UNKNOWN")


class GrpcError(Exception):
    """A call that ended with a gRPC error status."""

    def __init__(self, code: str, description: str) -> None:
        super().__init__(f"rpc error: code = {code} desc = {description}")


class Http2Connection:
    """An HTTP/2 connection for one request."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        from h2.config import H2Configuration
        from h2.connection import H2Connection

        self.h2: H2Connection = H2Connection(H2Configuration(client_side=True, header_encoding="utf-8"))
        self.h2.initiate_connection()
        self._reader = reader
        self._writer = writer

    async def events(self) -> AsyncIterator[Event]:
        """Flushes pending frames and yields the received events. Raises OSError if the peer closes the connection or
        does not speak HTTP/2.
        """
        from h2.events import ConnectionTerminated
        from h2.exceptions import ProtocolError

        while True:
            self._writer.write(self.h2.data_to_send())
            await self._writer.drain()
            data = await self._reader.read(READ_BYTES)
            if not data:
                raise ConnectionError("connection closed by the other side")
            try:
                found = self.h2.receive_data(data)
            except ProtocolError as error:
                raise ConnectionError(f"no HTTP/2 is spoken there: {error}") from error
            for event in found:
                if isinstance(event, ConnectionTerminated):
                    raise ConnectionError(f"the other side ended the connection: error code {event.error_code}")
                yield event


@asynccontextmanager
async def connected(address: str, tls: bool, definition: CheckDefinition) -> AsyncIterator[Http2Connection]:
    """Raises OSError."""
    host, port = address_of(address)
    if tls:
        context = await asyncio.to_thread(_tls_context, definition.tls_skip_verify)
        streams = await asyncio.open_connection(
            host, port, ssl=context, server_hostname=definition.tls_server_name or host
        )
    else:
        streams = await asyncio.open_connection(host, port)
    try:
        yield Http2Connection(*streams)
    finally:
        await close(streams[1])


@cache
def _tls_context(skip_verify: bool) -> ssl.SSLContext:
    """Loads the system's CA certificates, which takes some milliseconds."""
    context = verifying_context()
    if skip_verify:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    context.set_alpn_protocols(["h2"])
    return context


async def run_h2ping(definition: CheckDefinition, timeout_s: float) -> Result:
    await import_in_thread("h2.connection")
    from h2.events import PingAckReceived

    address = definition.h2ping
    try:
        async with asyncio.timeout(timeout_s), connected(address, definition.h2ping_use_tls, definition) as connection:
            connection.h2.ping(PING)
            async for event in connection.events():
                if isinstance(event, PingAckReceived):
                    break
    except OSError as error:
        return CRITICAL, f"HTTP2 ping failed: {dial_error_text(address, error)}"
    return PASSING, "HTTP2 ping was successful"


async def run_grpc(definition: CheckDefinition, timeout_s: float) -> Result:
    await import_in_thread("h2.connection")
    target = definition.grpc
    address, _, service = target.partition("/")
    try:
        async with asyncio.timeout(timeout_s), connected(address, definition.grpc_use_tls, definition) as connection:
            status = await _health(connection, address, service, "https" if definition.grpc_use_tls else "http")
    except GrpcError as error:
        return CRITICAL, str(error)
    except TimeoutError:
        return CRITICAL, str(GrpcError("DeadlineExceeded", "context deadline exceeded"))
    except OSError as error:
        return CRITICAL, str(GrpcError("Unavailable", f"connection error: {dial_error_text(address, error)}"))
    if status != "SERVING":
        return CRITICAL, f"gRPC {target} serving status: {status}"
    return PASSING, f"gRPC check {target}: success"


async def _health(connection: Http2Connection, address: str, service: str, scheme: str) -> str:
    """The serving status of a service, "" for that of the whole server. Raises RpcError, OSError."""
    from h2.events import DataReceived, ResponseReceived, StreamEnded, StreamReset, TrailersReceived

    headers = [
        (":method", "POST"), (":scheme", scheme), (":path", "/grpc.health.v1.Health/Check"), (":authority", address),
        ("content-type", "application/grpc"), ("te", "trailers"),
    ]  # fmt: skip
    connection.h2.send_headers(STREAM, headers)
    connection.h2.send_data(STREAM, encode_request(service), end_stream=True)
    response = b""
    metadata: dict[str, str] = {}
    async for event in connection.events():
        if isinstance(event, ResponseReceived | TrailersReceived):
            metadata |= {str(name): str(value) for name, value in event.headers}
        elif isinstance(event, DataReceived):
            response = (response + event.data)[:RESPONSE_BYTES_MAX]
            connection.h2.acknowledge_received_data(event.flow_controlled_length, STREAM)
        elif isinstance(event, StreamReset):
            raise GrpcError("Unavailable", f"stream terminated by RST_STREAM with error code: {event.error_code}")
        elif isinstance(event, StreamEnded):
            break
    code = metadata.get("grpc-status", "")
    if code == "0":
        return decode_response(response)
    if not code.isdecimal():
        raise GrpcError(
            "Unknown", f"unexpected HTTP status code received from server: {metadata.get(':status', 'none')}"
        )
    name = CODES[int(code)] if int(code) < len(CODES) else f"Code({code})"
    raise GrpcError(name, unquote(metadata.get("grpc-message", "")))


def encode_request(service: str) -> bytes:
    return protobuf.framed(protobuf.text(1, service))


def decode_response(data: bytes) -> str:
    """The status in a length-prefixed message; a missing field means 0. Raises RpcError."""
    try:
        number = protobuf.read(data[protobuf.PREFIX_BYTES :]).get(1, 0)
    except DecodeError as error:
        raise GrpcError("Internal", f"grpc: failed to unmarshal the received message: {error}") from error
    return SERVING_STATUSES[number] if isinstance(number, int) and number < len(SERVING_STATUSES) else str(number)
