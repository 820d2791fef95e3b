"""Checks over HTTP/2: the gRPC health checking protocol, and H2PING."""

import asyncio
import re
from contextlib import aclosing
from urllib.parse import unquote

from pyconsul.codec import protobuf
from pyconsul.errors import DecodeError
from pyconsul.local.check_sockets import failure_text
from pyconsul.local.check_tls import WITHOUT_AGENT_TLS, CheckTls
from pyconsul.local.definitions import CheckDefinition, StatusAndOutput
from pyconsul.model.catalog import CRITICAL, PASSING
from pyconsul.net.outbound.connect import connected, connected_to_unix_socket, proxy_of
from pyconsul.net.outbound.http2 import Http2Connection
from pyconsul.net.outbound.tls import ONLY_HTTP2
from pyconsul.net.proxy import proxy_note
from pyconsul.system.lazy_import import import_in_thread

RESPONSE_BYTES_MAX = 65_536
HEALTH_PATH = "/grpc.health.v1.Health/Check"
GRPC_HEADERS = [("content-type", "application/grpc"), ("user-agent", "Consul Health Check"), ("te", "trailers")]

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


async def run_h2ping(
    definition: CheckDefinition, timeout_seconds: float, tls: CheckTls = WITHOUT_AGENT_TLS
) -> StatusAndOutput:
    await import_in_thread("h2.connection")
    address = definition.h2ping
    security = tls.of(definition, ONLY_HTTP2) if definition.h2ping_use_tls else None
    try:
        async with asyncio.timeout(timeout_seconds), connected(address, security) as stream:
            await Http2Connection(stream).ping()
    except OSError as error:
        return CRITICAL, f"HTTP2 ping failed: {failure_text(address, error)}"
    return PASSING, "HTTP2 ping was successful"


async def run_grpc(
    definition: CheckDefinition, timeout_seconds: float, tls: CheckTls = WITHOUT_AGENT_TLS
) -> StatusAndOutput:
    await import_in_thread("h2.connection")
    target = definition.grpc
    address, _, service = target.partition("/")
    address = re.sub(r"%25(?=[A-Za-z])", "%", address)  # gRPC writes an IPv6 zone as in a URL: [fe80::1%25eth0]
    path = _socket_path(address)
    authority = "localhost" if path else f"localhost{address}" if address.startswith(":") else address
    security = tls.of(definition, ONLY_HTTP2) if definition.grpc_use_tls else None
    if security is not None and security.server_name:
        authority = security.server_name
    elif security is not None and address.startswith(":"):
        security = security._replace(server_name="localhost")
    try:
        if path:
            connection = connected_to_unix_socket(path, security)
        else:
            connection = connected(address, security, proxy_of("https", address))
        async with asyncio.timeout(timeout_seconds), connection as stream:
            status = await _health(Http2Connection(stream), "https" if security else "http", authority, service)
    except GrpcError as error:
        return CRITICAL, str(error)
    except OSError as error:
        note = proxy_note(f"https://{address}")
        if isinstance(error, TimeoutError):
            return CRITICAL, str(GrpcError("DeadlineExceeded", f"context deadline exceeded{note}"))
        return CRITICAL, str(GrpcError("Unavailable", f"connection error: {error}{note}"))
    if status != "SERVING":
        return CRITICAL, f"gRPC {target} serving status: {status}"
    return PASSING, f"gRPC check {target}: success"


def _socket_path(address: str) -> str:
    """Returns the path in a gRPC address ``unix:PATH``, or "" for any other address.

    ``unix:8080`` has no path: it is a port of a host named ``unix``.
    """
    scheme, _, path = address.partition(":")
    return path if scheme == "unix" and not path.isdecimal() else ""


async def _health(connection: Http2Connection, scheme: str, authority: str, service: str) -> str:
    """Calls gRPC's health check, and returns the serving status. Raises GrpcError or OSError.

    An empty ``service`` asks for the status of the whole server.
    """
    head = await connection.request("POST", scheme, authority, HEALTH_PATH, GRPC_HEADERS, encode_request(service))
    response = b""
    async with aclosing(connection.body()) as body:
        async for piece in body:
            response = (response + piece)[:RESPONSE_BYTES_MAX]
    metadata = head._replace(headers=head.headers | connection.trailers)
    code = metadata.first("grpc-status")
    if code == "0":
        return decode_response(response)
    if not code.isdecimal():
        raise GrpcError("Unknown", f"unexpected HTTP status code received from server: {head.code}")
    name = CODES[int(code)] if int(code) < len(CODES) else f"Code({code})"
    raise GrpcError(name, unquote(metadata.first("grpc-message")))


def encode_request(service: str) -> bytes:
    return protobuf.framed(protobuf.text(1, service))


def decode_response(data: bytes) -> str:
    """Returns the serving status in a length-prefixed gRPC health response, or UNKNOWN if it has none.

    Raises GrpcError if the message is malformed.
    """
    try:
        number = protobuf.read(data[protobuf.PREFIX_BYTES :]).get(1, 0)
    except DecodeError as error:
        raise GrpcError("Internal", f"grpc: failed to unmarshal the received message: {error}") from error
    return SERVING_STATUSES[number] if isinstance(number, int) and number < len(SERVING_STATUSES) else str(number)
