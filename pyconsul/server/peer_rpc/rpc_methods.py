"""The RPC methods between servers, the encoding of their errors, and the connection pool."""

import asyncio
from functools import partial
from typing import Any

import msgspec

from pyconsul.errors import (
    ApplyError,
    CallerError,
    LeadershipLostError,
    NoLeaderError,
    NotAppliedError,
    NotLeaderError,
    NotYetError,
    OverloadedError,
    PyconsulError,
    RpcError,
)
from pyconsul.formats import FORMAT_1, FORMAT_2, FORMAT_3, FORMAT_5, FORMAT_6, FORMAT_7
from pyconsul.model.acl import Token
from pyconsul.model.autopilot import AutopilotState, AutopilotSummary
from pyconsul.model.capacity import DiskLimit
from pyconsul.model.replication import ReplicationStatus
from pyconsul.model.server_health import HealthReport
from pyconsul.model.session import Session
from pyconsul.net.connection import FrameConnection
from pyconsul.net.dial import Dialer
from pyconsul.net.method import Method
from pyconsul.net.rpc import RpcFailure
from pyconsul.net.rpc_client import LARGE_CALL_BYTES, RpcClient
from pyconsul.peer_errors import FORWARDED_PREFIX, error_with_text
from pyconsul.server.lifecycle.lineage import Lineage


class RemovePeerRequest(msgspec.Struct, array_like=True, frozen=True):
    """The server to remove: by ID, or by address if ``id`` is None."""

    id: str | None
    address: str


class PreconditionArgument(msgspec.Struct, array_like=True, gc=False):
    """The argument of an optimistic call to the leader.

    ``secret`` and ``index`` are the ``Precondition``. ``default_policy`` is the follower's default ACL policy. ``term``
    is the only term in which the call is valid. ``data`` is the argument of the method without precondition.
    """

    secret: str
    index: int
    default_policy: str
    term: int
    data: bytes


APPLY = Method[bytes, bytes]("apply", FORMAT_1)
"""Asks the leader to replicate an encoded command. Returns its encoded result (state/fsm/commands.py)."""

RENEW_SESSION = Method[bytes, Session | None]("session.renew", FORMAT_1, repeatable=True)
"""Asks the leader to renew the session with the given ID. Returns the session, or None if it is unknown."""

APPLY_IF = Method[PreconditionArgument, bytes]("apply-if", FORMAT_7)
RENEW_SESSION_IF = Method[PreconditionArgument, Session | None]("session.renew-if", FORMAT_7, repeatable=True)
"""The optimistic forms of ``APPLY`` and ``RENEW_SESSION``. They give NotAppliedError if the precondition fails."""

LINEAGE = Method[None, Lineage | None]("status.lineage", FORMAT_7)
"""Returns the server's lineage, or None while the server replays its log and does not know the lineage yet."""

RaftRow = tuple[str, str, str, bool, str, bool, int]
"""The fields of a RaftPeer."""

RAFT_CONFIGURATION = Method[None, tuple[list[RaftRow], int]]("operator.raft-configuration", FORMAT_1)
"""Returns the Raft peers and the index of the configuration, for ``ConsensusApi.raft_configuration``."""

AUTOPILOT_STATE = Method[None, AutopilotState | None]("operator.autopilot-problems", FORMAT_5)

REMOVE_PEER = Method[RemovePeerRequest, None]("operator.remove-peer", FORMAT_1)
"""Asks the leader to remove a server from the Raft configuration. The reply comes when the change is committed."""

TRANSFER_LEADER = Method[bytes, None]("operator.transfer-leader", FORMAT_1)
"""Asks the leader to transfer leadership to the server with the given ID, or to any server if the ID is empty.

The reply comes when the leader has stepped down.
"""

BOOTSTRAP_ACL = Method[Token, Token]("operator.bootstrap-access", FORMAT_2)
"""Asks the leader to bootstrap ACLs with the given management token. Returns the token as it is stored."""

REPLICATION_STATUS = Method[None, ReplicationStatus | None]("operator.replication-status", FORMAT_3)
"""Returns the status of ACL replication, or None in the primary datacenter."""

HAS_DISK_SPACE = Method[None, bool]("status.has-room", FORMAT_1)
"""Returns whether the server has free disk space."""

DISK_LIMIT = Method[None, DiskLimit | None]("status.disk-limit", FORMAT_6)
"""Returns the limit that the server's disk puts on the state, or None if its file system does not report its space."""

RESTORE_SIZE = Method[tuple[str, int, int], None]("operator.restore-size", FORMAT_7, repeatable=True)
"""Announces a restore to the leader. The argument is the restore's ID, and the bytes of its state and of its pieces."""

SERVER_HEALTH = Method[None, HealthReport]("status.health", FORMAT_5)
"""Returns the server's health report. Client agents call this method."""

EXCHANGE_HEALTH = Method[AutopilotSummary, HealthReport]("status.exchange-health", FORMAT_5)
"""Tells a follower the health of the cluster, and returns the follower's health report to the leader."""

CAPACITY_WARNINGS = Method[None, dict[str, str]]("status.capacity-warnings", FORMAT_6)
"""Returns the server's capacity warnings: a clause for each kind of warning that applies."""

INIT_CA = Method[None, None]("authority.begin", FORMAT_2)
"""Asks the leader to initialize the CA. The reply comes when there is a root."""

SIGN_INTERMEDIATE = Method[str, str]("authority.certify-signer", FORMAT_3)
"""Signs the CSR of a secondary datacenter, and returns the intermediate CA certificate."""

CONFIGURE_CA = Method[tuple[str, dict[str, Any]], None]("authority.configure", FORMAT_2)
"""Asks the leader to set the CA's provider and configuration. The reply comes when the change is committed."""

SESSION_TIMES = Method[None, dict[str, float]]("session.times", FORMAT_1)
"""Returns the seconds that each session has left, by session ID, for ``ConsensusApi.session_times``."""

_KINDS: dict[str, type[PyconsulError]] = {
    "apply": ApplyError,
    "no-leader": NoLeaderError,
    "not-leader": NotLeaderError,
    "leadership-lost": LeadershipLostError,
    "overloaded": OverloadedError,
    "not-yet": NotYetError,
    "precondition": NotAppliedError,
}
_KIND_OF = {error: kind for kind, error in _KINDS.items()}

encode_result = msgspec.msgpack.Encoder().encode


DENIED = "denied"
"""The failure kind for "Permission denied"."""


def failure_of(error: PyconsulError) -> RpcFailure:
    """Returns the RPC failure that stands for this exception."""
    denied = isinstance(error, CallerError) and error.status == 403
    return RpcFailure(DENIED if denied else _KIND_OF.get(type(error), "other"), str(error))


def error_of(failure: RpcFailure) -> PyconsulError:
    """Returns the exception that a peer's failure stands for, marked as forwarded."""
    kind, status = _KINDS.get(failure.kind), 403 if failure.kind == DENIED else 500
    error = kind(failure.text) if kind else error_with_text(failure.text, status)
    error.forwarded = True
    return error


def rpc_error(error: RpcError) -> RpcError:
    """Adds Consul's prefix to an error, depending on whether the request was sent."""
    prefix = FORWARDED_PREFIX if error.sent else "rpc error getting client: "
    return RpcError(prefix + str(error), error.sent)


BULK_SECONDS = 1.5
"""A call that is expected to take longer than this to send goes over a second connection, the bulk connection.

A call holds up all later calls on its connection, at each hop. Beyond this time, opening a new connection costs less,
even on a link with a long round trip.
"""
THIN_BYTES_PER_SECOND = 125_000
"""The speed of a link that is assumed until a large call has been timed."""
BULK_RETRY_SECONDS = 60.0
BULK_IDLE_SECONDS = 1.0


class RpcPool:
    """The RPC clients by server address: one for ordinary calls, and a second, bulk client for slow, large calls."""

    def __init__(self, dialer: Dialer | None = None) -> None:
        self._dialler = dialer or Dialer()
        self._clients: dict[str, RpcClient] = {}
        self._bulk_clients: dict[str, RpcClient] = {}
        self._seconds_per_byte = 1 / THIN_BYTES_PER_SECOND

    def client(self, address: str, size: int = 0) -> RpcClient:
        """Returns the client to use for a call of ``size`` bytes to the server at ``address``.

        If the server has lately refused a bulk connection, large calls also use the ordinary client.
        """
        client = self._clients.get(address) or self._add(self._clients, address)
        if size > LARGE_CALL_BYTES and size * self._seconds_per_byte > BULK_SECONDS:
            if (bulk := self._bulk_clients.get(address)) is None:
                bulk = self._add(self._bulk_clients, address)
                self._close_when_idle(bulk, 0)
            if not bulk.dial_has_failed:
                return bulk
        return client

    def _close_when_idle(self, bulk: RpcClient, last_number: int) -> None:
        """Closes a bulk connection once it is idle. ``last_number`` is its next call number at the previous check.

        A server limits the connections from one address, and agents behind a NAT share that limit.
        """
        if bulk.waiting or bulk.fetching or bulk.next_number != last_number:
            asyncio.get_running_loop().call_later(BULK_IDLE_SECONDS, self._close_when_idle, bulk, bulk.next_number)
        elif bulk.dial_has_failed:
            asyncio.get_running_loop().call_later(BULK_RETRY_SECONDS, self._replace, self._bulk_clients, bulk)
        else:
            self._replace(self._bulk_clients, bulk)

    def connections(self, address: str) -> list[FrameConnection]:
        clients = self._clients.get(address), self._bulk_clients.get(address)
        return [each.connection for each in clients if each is not None and each.connection is not None]

    def _add(self, clients: dict[str, RpcClient], address: str) -> RpcClient:
        client = clients[address] = RpcClient(
            address, self._dialler, on_redial=partial(self._replace, clients), on_large_call=self._note_speed
        )
        return client

    def _note_speed(self, size: int, seconds: float) -> None:
        self._seconds_per_byte = seconds / size

    @staticmethod
    def _replace(clients: dict[str, RpcClient], client: RpcClient) -> None:
        """Removes a client from the pool, so that later requests get a new connection.

        The old connection is drained.
        """
        if clients.get(client.address) is client:
            del clients[client.address]
        client.finish()

    def keep_only(self, address: str) -> None:
        """Closes the connections to all servers but ``address``. Requests in progress on them fail with RpcError."""
        for other in self._clients | self._bulk_clients:
            if other != address:
                self.drop(other, "the leader has changed")

    def drop(self, address: str, reason: str = "closed") -> None:
        """Closes the connections to a dead server. Requests in progress on them fail with RpcError."""
        for client in self._clients.pop(address, None), self._bulk_clients.pop(address, None):
            if client is not None:
                client.close(reason)

    def redial(self) -> None:
        """Replaces all connections."""
        for client in [*self._clients.values(), *self._bulk_clients.values()]:
            client.on_redial(client)

    def close(self) -> None:
        for clients in self._clients, self._bulk_clients:
            for client in clients.values():
                client.close()
            clients.clear()
