"""The protocols that the server port offers to Consul's agents. The first byte of a connection selects one."""

import logging
from collections.abc import Callable

from pyconsul.net.admission import RefusalLog
from pyconsul.net.frames import CERTIFICATE_PROTOCOL
from pyconsul.net.listener import Acceptor
from pyconsul.rpc.consul.auto_encrypt import AutoEncrypt, InsecureHandlers
from pyconsul.rpc.consul.connection import CallConnection, Multiplexer, SingleStream
from pyconsul.rpc.consul.dispatch import CallHandler
from pyconsul.rpc.consul.endpoints import RpcEndpoints
from pyconsul.rpc.consul.grpc import GrpcConnection
from pyconsul.rpc.consul.snapshots import SnapshotConnection
from pyconsul.rpc.wire.grpc_status import GRPC
from pyconsul.rpc.wire.shared_bytes import SharedBytes
from pyconsul.rpc.wire.yamux import YamuxSession
from pyconsul.system.time_slices import TimeSlices

CALLS, MULTIPLEXED_CALLS, SNAPSHOT = 0, 4, 5

CALL_BYTES_MAX = 16 * 1024 * 1024
"""The size limit of an RPC call. The far lower limits for KV values, transactions and other bodies still apply."""
ANONYMOUS_BYTES_MAX = 256 * 1024
"""The size limit of a call without a client certificate, which carries only a CSR and an ACL token or a JWT."""


def protocols(
    endpoints: RpcEndpoints, time_slices: TimeSlices, auto_encrypt: AutoEncrypt, answers: CallHandler
) -> dict[int, Acceptor]:
    """Returns a connection factory for each protocol, keyed by the first byte that a connection sends.

    The connections share the event loop through ``time_slices``.
    """
    refusals = RefusalLog(logging.getLogger("agent.server"), "RPC connection or stream closed")

    def calls(streams: Callable[[], Multiplexer], answers: CallHandler, bytes_max: int = CALL_BYTES_MAX) -> Acceptor:
        return lambda: CallConnection(answers, streams(), time_slices.child(), bytes_max, refusals)

    shared = SharedBytes()

    return {
        CALLS: calls(SingleStream, answers),
        MULTIPLEXED_CALLS: calls(YamuxSession, answers),
        CERTIFICATE_PROTOCOL: calls(SingleStream, InsecureHandlers(endpoints, auto_encrypt), ANONYMOUS_BYTES_MAX),
        SNAPSHOT: lambda: SnapshotConnection(endpoints, time_slices.child()),
        GRPC: lambda: GrpcConnection(endpoints, time_slices.child(), shared, refusals),
    }
