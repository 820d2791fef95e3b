"""The unary gRPC methods: leadership transfer, and cluster peering, which has no peerings to report."""

from typing import NamedTuple

from pyconsul.api.blocking import response_of
from pyconsul.api.query import ReadOptions
from pyconsul.codec.duration import parse_duration
from pyconsul.codec.numbers import parse_uint
from pyconsul.codec.protobuf import integer, read
from pyconsul.codec.utf8 import to_text
from pyconsul.errors import DecodeError
from pyconsul.rpc.consul.endpoints import EndpointRequest, RpcEndpoints, error_of
from pyconsul.rpc.consul.mesh_reads import FROM_PEERS, NO_PEERINGS
from pyconsul.rpc.wire.grpc_status import INVALID, UNIMPLEMENTED, UNKNOWN, GrpcStatusError
from pyconsul.server.backend import ReadMode
from pyconsul.system.time_slices import TimeSlices

_PEERINGS = b"/hashicorp.consul.internal.peering.PeeringService/"
_READS = (_PEERINGS + b"PeeringList", _PEERINGS + b"PeeringRead")
"""The peering methods that need the permission ``peering:read``."""
_EMPTY_REPLIES = {
    **dict.fromkeys((_PEERINGS + name for name in (b"PeeringList", b"PeeringRead", b"PeeringDelete")), b""),
    _PEERINGS + b"TrustBundleRead": b"",
    _PEERINGS + b"TrustBundleListByService": integer(1, 1),
}
"""The replies that report no peerings."""
TRANSFER_LEADER = b"/hashicorp.consul.internal.operator.OperatorService/TransferLeader"

META = (("index", "1"), ("knownleader", "true"), ("lastcontact", "0s"))
"""The query metadata, sent as response headers."""


class UnaryRequest(NamedTuple):
    path: bytes
    headers: dict[bytes, bytes]
    message: bytes


async def unary_reply(request: UnaryRequest, endpoints: RpcEndpoints, time_slices: TimeSlices) -> bytes:
    """Serves a unary gRPC request, and returns the encoded response message. Raises GrpcStatusError."""
    if request.path in _EMPTY_REPLIES:
        asked = EndpointRequest(
            "GET /v1/peerings" if request.path in _READS else f"GET {FROM_PEERS}", options=_options(request)
        )
        await _call_endpoint(asked, request, endpoints, time_slices)
        return _EMPTY_REPLIES[request.path]
    if request.path.startswith(_PEERINGS):
        raise GrpcStatusError(UNIMPLEMENTED, NO_PEERINGS)
    if request.path != TRANSFER_LEADER:
        raise GrpcStatusError(UNIMPLEMENTED, f"unknown method {request.path.decode('latin-1')}")
    try:
        wanted = read(request.message).get(1, b"")
    except DecodeError as error:
        raise GrpcStatusError(INVALID, str(error)) from error
    to = (("id", to_text(wanted)),) if isinstance(wanted, bytes) and wanted else ()
    await _call_endpoint(
        EndpointRequest("POST /v1/operator/raft/transfer-leader", query=to), request, endpoints, time_slices
    )
    return integer(1, 1)


def _options(request: UnaryRequest) -> ReadOptions:
    """Parses the blocking query options from the request headers.

    The read is always stale, which is safe because there are never any peerings.
    """
    try:
        index = parse_uint(to_text(request.headers.get(b"min-query-index", b"0")))
        return ReadOptions(ReadMode.STALE, index, parse_duration(to_text(request.headers.get(b"max-query-time", b"0"))))
    except DecodeError as error:
        raise GrpcStatusError(INVALID, str(error)) from error


async def _call_endpoint(
    asked: EndpointRequest, request: UnaryRequest, endpoints: RpcEndpoints, time_slices: TimeSlices
) -> None:
    response = await response_of(
        endpoints.request(time_slices, asked, request.headers.get(b"x-consul-token", b""), b"")
    )
    if response.status >= 400:
        raise GrpcStatusError(UNKNOWN, error_of(response))
