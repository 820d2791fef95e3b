"""The unary gRPC methods: leadership transfer, and cluster peering, which has no peerings to report."""

from __future__ import annotations

from typing import NamedTuple

from pyconsul.api.own_requests import response_of
from pyconsul.api.query import ReadOptions
from pyconsul.codec.duration import parse_duration
from pyconsul.codec.numbers import parse_uint
from pyconsul.codec.protobuf import integer, read
from pyconsul.codec.utf8 import to_text
from pyconsul.errors import DecodeError
from pyconsul.rpc.consul.endpoints import Asked, Endpoints, error_of
from pyconsul.rpc.consul.mesh_reads import FROM_PEERS, NO_PEERINGS
from pyconsul.rpc.wire.grpc_status import INVALID, UNIMPLEMENTED, UNKNOWN, EndedError
from pyconsul.server.backend import ReadMode
from pyconsul.system.time_slices import Turns

_PEERINGS = b"/hashicorp.consul.internal.peering.PeeringService/"
_READS = (_PEERINGS + b"PeeringList", _PEERINGS + b"PeeringRead")
"""These need ``peering:read``."""
_EMPTY_REPLIES = {
    **dict.fromkeys((_PEERINGS + name for name in (b"PeeringList", b"PeeringRead", b"PeeringDelete")), b""),
    _PEERINGS + b"TrustBundleRead": b"",
    _PEERINGS + b"TrustBundleListByService": integer(1, 1),
}
"""The replies that report no peerings."""
HAND_OVER = b"/hashicorp.consul.internal.operator.OperatorService/TransferLeader"

META = (("index", "1"), ("knownleader", "true"), ("lastcontact", "0s"))
"""The query metadata, sent as response headers."""


class Request(NamedTuple):
    path: bytes
    headers: dict[bytes, bytes]
    message: bytes


async def single_answer(request: Request, endpoints: Endpoints, turns: Turns) -> bytes:
    """Raises EndedError."""
    if request.path in _EMPTY_REPLIES:
        asked = Asked("GET /v1/peerings" if request.path in _READS else f"GET {FROM_PEERS}", options=_options(request))
        await _call_endpoint(asked, request, endpoints, turns)
        return _EMPTY_REPLIES[request.path]
    if request.path.startswith(_PEERINGS):
        raise EndedError(UNIMPLEMENTED, NO_PEERINGS)
    if request.path != HAND_OVER:
        raise EndedError(UNIMPLEMENTED, f"unknown method {request.path.decode('latin-1')}")
    try:
        wanted = read(request.message).get(1, b"")
    except DecodeError as error:
        raise EndedError(INVALID, str(error)) from error
    to = (("id", to_text(wanted)),) if isinstance(wanted, bytes) and wanted else ()
    await _call_endpoint(Asked("POST /v1/operator/raft/transfer-leader", query=to), request, endpoints, turns)
    return integer(1, 1)


def _options(request: Request) -> ReadOptions:
    """The blocking query options, from the headers. Without peerings, a stale read is always right."""
    try:
        index = parse_uint(to_text(request.headers.get(b"min-query-index", b"0")))
        return ReadOptions(ReadMode.STALE, index, parse_duration(to_text(request.headers.get(b"max-query-time", b"0"))))
    except DecodeError as error:
        raise EndedError(INVALID, str(error)) from error


async def _call_endpoint(asked: Asked, request: Request, endpoints: Endpoints, turns: Turns) -> None:
    response = await response_of(endpoints.request(turns, asked, request.headers.get(b"x-consul-token", b""), b""))
    if response.status >= 400:
        raise EndedError(UNKNOWN, error_of(response))
