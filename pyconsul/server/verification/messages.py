"""The RPC methods of a verification and of a repair."""

import asyncio

import msgspec

from pyconsul.errors import RpcError
from pyconsul.formats import FORMAT_5, FORMAT_6
from pyconsul.model.verification import Verification
from pyconsul.net.method import Method
from pyconsul.raft.messages import Number, SnapshotMeta
from pyconsul.server.peer_rpc.rpc_methods import RpcPool
from pyconsul.system.retry import RetryPolicy

CALL_SECONDS_MAX = 2.0
CALL_TRIES = 3
RETRY = RetryPolicy(0.1)


class ReplicaStatus(msgspec.Struct, array_like=True, frozen=True):
    """A server's reply to ``PREPARE``: its version, and the state of its quarantine and repair.

    - ``release`` is the server's version and data format.
    - ``may_repair`` is the server's setting ``raft_verification.repair``.
    - ``repair_error`` says why the server's last repair failed.
    - ``copies`` names the files in which the server saved its state before a repair, or during a dispute.
    """

    release: str
    is_quarantined: bool
    is_repairing: bool
    may_repair: bool
    repair_error: str
    copies: list[str]


class Checkpoint(msgspec.Struct, array_like=True, frozen=True):
    """The hashes of one server's state at one log index, or the server's progress towards them.

    - ``index`` is that of the no-op entry at which the server has frozen its state; 0 before it has.
    - ``tables`` holds the hashes by table; None while the server computes them.
    - ``error`` says why there will be no hashes.
    """

    index: Number = 0
    tables: dict[str, bytes] | None = None
    error: str = ""


class Outcome(msgspec.Struct, array_like=True, frozen=True):
    """The result of a verification and its consequences, which the leader sends to all servers.

    - ``majority`` lists the IDs of the servers that have the same state as a majority of the voters.
    - ``outvoted`` lists the IDs of the servers that differed from the majority twice in a row.
    - ``repair`` is the ID of the server that may be repaired now, or is still being repaired; empty for none.
    """

    verification: Verification
    majority: list[str]
    outvoted: list[str]
    repair: str


class SnapshotRequest(msgspec.Struct, array_like=True, frozen=True):
    """A request for part of a snapshot file, from a server that is being repaired.

    With ``offset`` 0, it asks for the start of any snapshot at ``index`` or later. With a larger offset, it asks for
    the next part of the snapshot at exactly ``index``.
    """

    sender: str
    index: Number
    offset: Number


class SnapshotPart(msgspec.Struct, array_like=True, frozen=True):
    """A part of a snapshot file. ``total`` is the size of the whole file in bytes."""

    meta: SnapshotMeta
    data: bytes
    total: Number


PREPARE = Method[int, ReplicaStatus]("verification.prepare", FORMAT_5)
"""Asks a server to hash its state at the first no-op entry after the index in the argument."""

CHECKPOINT = Method[None, Checkpoint]("verification.checkpoint", FORMAT_5)

CONCLUDE = Method[Outcome, None]("verification.conclude", FORMAT_5)

START = Method[None, None]("verification.start", FORMAT_5)
"""Asks the leader to start a verification, unless one is in progress. The reply comes at once."""

VERIFY = Method[None, Verification]("verification.verify", FORMAT_5)
"""Asks the leader to run a new verification for an operator. The reply comes when the verification has ended."""

READ_SNAPSHOT = Method[SnapshotRequest, SnapshotPart | None]("verification.read-snapshot", FORMAT_5)
"""Reads part of a snapshot for a repair. The result is None while the server is still taking the requested snapshot."""

EXCHANGE_DISPUTE = Method[Verification | None, Verification | None]("verification.exchange-dispute", FORMAT_6)
"""Exchanges what two servers remember of a dispute. Each sends the verification that began its dispute, or None."""

END_DISPUTE = Method[int, None]("verification.end-dispute", FORMAT_6)
"""Tells a server to end its dispute. The argument is the index of the operator's verification in which all agreed."""


async def ask[A, R](pool: RpcPool, address: str, method: Method[A, R], argument: A) -> R:
    """Calls an idempotent RPC method at ``address``, with retries, because a change of leader closes connections.

    Raises RpcError if all ``CALL_TRIES`` attempts fail.
    """
    for _ in range(CALL_TRIES - 1):
        try:
            return await pool.client(address).invoke(method, argument, CALL_SECONDS_MAX)
        except RpcError:
            await asyncio.sleep(RETRY.delay())
    return await pool.client(address).invoke(method, argument, CALL_SECONDS_MAX)
