"""Tracks the optimistic writes that a follower has sent to the leader, so that lost writes can be repeated.

A write is optimistic if the follower has authorized it without first catching up (see "Writes at a follower" in
docs/design/clients.md). Only the leader of the term in which such a write was sent may append it. So when that leader
is gone, the follower's own log tells whether the write is lost. A lost write can be repeated instead of ending with an
unknown outcome.
"""

from collections.abc import Callable
from functools import partial
from itertools import takewhile
from typing import Any

import msgspec

from pyconsul.errors import RpcError
from pyconsul.net.method import Method
from pyconsul.net.rpc import UNKNOWN, RpcFailure
from pyconsul.net.rpc_client import OnRpcResult, RpcClient
from pyconsul.raft.messages import Entry
from pyconsul.server.backend import Precondition
from pyconsul.server.health.own_health import ServerHealth
from pyconsul.server.peer_rpc.rpc_methods import PreconditionArgument
from pyconsul.server.replication.raft_loop import RaftLoop
from pyconsul.state.fsm.audit_header import without_header

ENTRIES_MAX = 256
"""The most log entries that are searched for one write. With more candidates, the write never counts as lost."""


class _Call(msgspec.Struct, eq=False):
    """An optimistic write that was sent to the leader of ``term``.

    The write's log entry, if there is one, has an index above ``after``. ``is_verbatim`` says that the leader logs
    ``data`` as it is, without encoding the command again.
    """

    client: RpcClient
    method: Method[PreconditionArgument, Any]
    data: bytes
    is_verbatim: bool
    term: int
    after: int
    number: int = 0

    def may_be(self, entry: Entry) -> bool:
        """Returns whether this log entry could be the write. In doubt, the result is True."""
        # The leader may change the time in the audit header, but not the length.
        if self.is_verbatim and len(entry.data) != len(self.data):
            return False
        if not isinstance(entry.data, bytes):  # The entry is large, and its data is on the disk only.
            return True
        theirs, own = without_header(entry.data), without_header(self.data)
        # Without verbatim data, only the commands' tags can be compared.
        return theirs == own if self.is_verbatim else theirs[1:2] == own[1:2]


class OptimisticCalls:
    """The optimistic writes of this follower that await the leader's reply.

    ``catch_up(done)`` makes a default read, which waits for a leader. ``default_policy`` is this server's default ACL
    policy, and empty without ACLs.
    """

    def __init__(
        self, raft: RaftLoop, health: ServerHealth, catch_up: Callable[[Callable[[Any], None]], None],
        default_policy: str,
    ) -> None:  # fmt: skip
        self.default_policy = default_policy
        self._declined_term = 0
        """The last term whose leader could not check preconditions, because it has other ACL settings."""
        self._raft = raft
        self._health = health
        self._catch_up = catch_up
        self._in_flight: dict[_Call, OnRpcResult] = {}
        health.watch(self._health_changed)

    @property
    def are_declined(self) -> bool:
        return self._declined_term == self._raft.core.term

    @property
    def are_in_flight(self) -> bool:
        return any(not call.method.repeatable for call in self._in_flight)

    def call(
        self, client: RpcClient, method: Method[PreconditionArgument, Any], precondition: Precondition, data: bytes,
        done: OnRpcResult, is_verbatim: bool = False,
    ) -> None:  # fmt: skip
        """Sends an optimistic write, like ``RpcClient.call``. A lost write fails as if it had not been sent."""
        term, log = self._raft.core.term, self._raft.core.log
        call = _Call(client, method, data, is_verbatim, term, log.last_index if log.last_term == term else log.commit)
        self._in_flight[call] = done
        argument = PreconditionArgument(precondition.secret, precondition.index, self.default_policy, term, data)
        call.number = client.call(method, argument, partial(self._replied, call))

    def _replied(self, call: _Call, failure: RpcFailure | RpcError | None, result: bytes) -> None:
        if isinstance(failure, RpcFailure) and failure.kind == UNKNOWN:
            self._declined_term, failure = call.term, RpcError(failure.text, sent=False)
        if isinstance(failure, RpcError) and failure.sent and not self._health.is_cut_off:
            self._search(call, failure)
        elif (done := self._in_flight.pop(call, None)) is not None:
            done(failure, result)

    def _health_changed(self) -> None:
        core = self._raft.core
        for call in list(self._in_flight):
            if (core.leader_id and call.term < core.term) or (self._health.is_cut_off and call.method.repeatable):
                self._search(call, None)

    def _search(self, call: _Call, error: RpcError | None) -> None:
        """Finds out whether a write is lost, and if so, ends its call as not sent.

        Otherwise the call ends with ``error``. If ``error`` is None, the call stays open, because its reply may still
        come.
        """

        def caught_up(_: object) -> None:
            is_lost = call.method.repeatable or self._is_lost(call)
            if (is_lost or error is not None) and (done := self._in_flight.pop(call, None)) is not None:
                call.client.forget(call.number)
                done(RpcError("the leader has changed", sent=False) if is_lost else error, b"")

        if call.method.repeatable:
            caught_up(None)
        else:
            self._catch_up(caught_up)

    def _is_lost(self, call: _Call) -> bool:
        """Returns whether the write will certainly never be committed.

        Once an entry of a later term is committed, the log has all entries of earlier terms that will ever be
        committed.
        """
        log = self._raft.core.log
        if log.known_term(log.commit) <= call.term or (first := call.after - log.offset) < 0:
            return False
        entries = list(takewhile(lambda entry: entry.term <= call.term, log.entries[first : first + ENTRIES_MAX]))
        return len(entries) < ENTRIES_MAX and not any(map(call.may_be, entries))
