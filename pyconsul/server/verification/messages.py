"""The RPC methods of a verification and of a repair."""

from __future__ import annotations

import asyncio
from typing import TypeVar

import msgspec

from pyconsul.errors import RpcError
from pyconsul.formats import FORMAT_5, FORMAT_6
from pyconsul.model.verification import Verification
from pyconsul.net.method import Method
from pyconsul.raft.messages import Number, SnapshotMeta
from pyconsul.server.rpc_methods import RpcPool
from pyconsul.system.retry import RetryPolicy

A = TypeVar("A")
R = TypeVar("R")

CALL_SECONDS_MAX = 2.0
CALL_TRIES = 3
RETRY = RetryPolicy(0.1)


class ReplicaStatus(msgspec.Struct, array_like=True, frozen=True):
    """``release``: version and data format. ``may_repair``: its setting ``raft_verification.repair``.

    ``repair_error``: why its last repair has failed. ``copies``: as in ServerVerdict.
    """

    release: str
    is_quarantined: bool
    is_repairing: bool
    may_repair: bool
    repair_error: str
    copies: list[str]


class Checkpoint(msgspec.Struct, array_like=True, frozen=True):
    """``index``: the no-op entry at which a server has frozen its state; 0 before it has. ``tables``: the hashes by
    table; None while it computes them. ``error``: why there will be none.
    """

    index: Number = 0
    tables: dict[str, bytes] | None = None
    error: str = ""


class Outcome(msgspec.Struct, array_like=True, frozen=True):
    """What follows from a verification, by server ID.

    ``majority``: servers with the state of a majority of the voters. ``outvoted``: those that differ from it twice in
    a row. ``repair``: the one that may be repaired now, or still is; empty for none.
    """

    verification: Verification
    majority: list[str]
    outvoted: list[str]
    repair: str


class SnapshotRequest(msgspec.Struct, array_like=True, frozen=True):
    """At ``offset`` 0, it asks for any snapshot of ``index`` or later; then for the rest of the one at ``index``."""

    sender: str
    index: Number
    offset: Number


class SnapshotPart(msgspec.Struct, array_like=True, frozen=True):
    """Bytes of a snapshot file, whose size is ``total``."""

    meta: SnapshotMeta
    data: bytes
    total: Number


PREPARE = Method[int, ReplicaStatus]("verification.prepare", FORMAT_5)
"""Argument: an index. The server hashes its state at the first no-op entry after it."""

CHECKPOINT = Method[None, Checkpoint]("verification.checkpoint", FORMAT_5)

CONCLUDE = Method[Outcome, None]("verification.conclude", FORMAT_5)

START = Method[None, None]("verification.start", FORMAT_5)
"""The leader starts a verification, unless one is in progress. The reply comes at once."""

VERIFY = Method[None, Verification]("verification.verify", FORMAT_5)
"""The reply comes when a new verification has ended."""

READ_SNAPSHOT = Method[SnapshotRequest, SnapshotPart | None]("verification.read-snapshot", FORMAT_5)
"""Result: None while the server is taking that snapshot."""

EXCHANGE_DISPUTE = Method[Verification | None, Verification | None]("verification.exchange-dispute", FORMAT_6)
"""Argument and result: the verification that began the dispute which the sender remembers."""

END_DISPUTE = Method[int, None]("verification.end-dispute", FORMAT_6)
"""Argument: the index of the operator's verification in which all servers agree."""


async def ask(pool: RpcPool, address: str, method: Method[A, R], argument: A) -> R:
    """Calls an idempotent method, with retries: a change of leader closes connections. Raises RpcError."""
    for _ in range(CALL_TRIES - 1):
        try:
            return await pool.client(address).invoke(method, argument, CALL_SECONDS_MAX)
        except RpcError:
            await asyncio.sleep(RETRY.delay())
    return await pool.client(address).invoke(method, argument, CALL_SECONDS_MAX)
