"""Methods over gRPC that end with one answer: about peerings, which nobody has here, and the leader's hand-over."""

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
"""They need the right to read peerings."""
_NOTHING = {
    **dict.fromkeys((_PEERINGS + name for name in (b"PeeringList", b"PeeringRead", b"PeeringDelete")), b""),
    _PEERINGS + b"TrustBundleRead": b"",
    _PEERINGS + b"TrustBundleListByService": integer(1, 1),
}
"""Answers that tell of no peering."""
HAND_OVER = b"/hashicorp.consul.internal.operator.OperatorService/TransferLeader"

META = (("index", "1"), ("knownleader", "true"), ("lastcontact", "0s"))
"""What a read tells of itself, in the headers of its answer."""


class Request(NamedTuple):
    path: bytes
    headers: dict[bytes, bytes]
    message: bytes


async def single_answer(request: Request, endpoints: Endpoints, turns: Turns) -> bytes:
    """Raises EndedError."""
    if request.path in _NOTHING:
        asked = Asked("GET /v1/peerings" if request.path in _READS else f"GET {FROM_PEERS}", options=_options(request))
        await _ask(asked, request, endpoints, turns)
        return _NOTHING[request.path]
    if request.path.startswith(_PEERINGS):
        raise EndedError(UNIMPLEMENTED, NO_PEERINGS)
    if request.path != HAND_OVER:
        raise EndedError(UNIMPLEMENTED, f"unknown method {request.path.decode('latin-1')}")
    try:
        wanted = read(request.message).get(1, b"")
    except DecodeError as error:
        raise EndedError(INVALID, str(error)) from error
    to = (("id", to_text(wanted)),) if isinstance(wanted, bytes) and wanted else ()
    await _ask(Asked("POST /v1/operator/raft/transfer-leader", query=to), request, endpoints, turns)
    return integer(1, 1)


def _options(request: Request) -> ReadOptions:
    """Those of a blocking query are in the headers. Without peerings, every server knows the answer."""
    try:
        index = parse_uint(to_text(request.headers.get(b"min-query-index", b"0")))
        return ReadOptions(ReadMode.STALE, index, parse_duration(to_text(request.headers.get(b"max-query-time", b"0"))))
    except DecodeError as error:
        raise EndedError(INVALID, str(error)) from error


async def _ask(asked: Asked, request: Request, endpoints: Endpoints, turns: Turns) -> None:
    response = await response_of(endpoints.ask(turns, asked, request.headers.get(b"x-consul-token", b""), b""))
    if response.status >= 400:
        raise EndedError(UNKNOWN, error_of(response))
