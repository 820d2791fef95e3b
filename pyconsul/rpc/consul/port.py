"""The protocols that the server port offers to Consul's agents. The first byte of a connection selects one."""

from __future__ import annotations

import logging
from collections.abc import Callable

from pyconsul.net.admission import Refusals
from pyconsul.net.frames import CERTIFICATE_PROTOCOL
from pyconsul.net.listener import Acceptor
from pyconsul.rpc.consul.answers import Answering, Answers
from pyconsul.rpc.consul.auto_encrypt import AutoEncrypt, CertificateAnswers
from pyconsul.rpc.consul.connection import CallConnection, OneStream, Streams
from pyconsul.rpc.consul.endpoints import Endpoints
from pyconsul.rpc.consul.grpc import GrpcConnection
from pyconsul.rpc.consul.large_replies import LargeReplies
from pyconsul.rpc.consul.snapshots import SnapshotConnection
from pyconsul.rpc.wire.grpc_status import GRPC
from pyconsul.rpc.wire.yamux import Session
from pyconsul.system.clock import Clock
from pyconsul.system.time_slices import Turns

CALLS, MULTIPLEXED_CALLS, SNAPSHOT = 0, 4, 5

CALL_BYTES_MAX = 16 * 1024 * 1024
"""Far above the limits for KV values, transactions and other bodies, which still apply."""
ANONYMOUS_BYTES_MAX = 256 * 1024
"""For a call without a client certificate, which carries a CSR and a token or a JWT."""


def protocols(
    endpoints: Endpoints, clock: Clock, auto_encrypt: AutoEncrypt, large: LargeReplies
) -> dict[int, Acceptor]:
    """The acceptor of each protocol, by its first byte."""
    common = Turns(clock)
    refusals = Refusals(logging.getLogger("agent.server"), "RPC connection or stream closed")

    def calls(streams: Callable[[], Streams], answers: Answering, bytes_max: int = CALL_BYTES_MAX) -> Acceptor:
        return lambda: CallConnection(answers, streams(), Turns(clock, common), bytes_max, refusals)

    answers = Answers(endpoints, large)

    return {
        CALLS: calls(OneStream, answers),
        MULTIPLEXED_CALLS: calls(Session, answers),
        CERTIFICATE_PROTOCOL: calls(OneStream, CertificateAnswers(endpoints, auto_encrypt), ANONYMOUS_BYTES_MAX),
        SNAPSHOT: lambda: SnapshotConnection(endpoints, Turns(clock, common)),
        GRPC: lambda: GrpcConnection(endpoints, Turns(clock, common), refusals),
    }
