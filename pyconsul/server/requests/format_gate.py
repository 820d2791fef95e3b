"""Tracks which data format (formats.py) the Raft peers can read, so that the leader logs nothing newer.

When all servers and the state have the newest format, or a command's type needs nothing new, a write costs only a
lookup in ``FormatGate.plain``.
"""

import asyncio
import logging
from collections.abc import Callable, Collection, Mapping
from typing import Any

from pyconsul.errors import NotLeaderError, NotYetError, PyconsulError
from pyconsul.formats import FORMAT, FORMAT_1, FORMAT_2, OLDEST_PEER, RELEASES
from pyconsul.model.catalog import Node
from pyconsul.server.leadership.format_policy import FormatPolicy
from pyconsul.server.replication.raft_loop import RaftLoop
from pyconsul.server.tags import ServerInfo
from pyconsul.state.fsm.commands import Command, ExpiringTxn, FormatSet, NodeOp, Txn, encode
from pyconsul.state.fsm.required_format import Requirement, newest_format, required_format
from pyconsul.state.fsm.since import COMMANDS
from pyconsul.system.log import pairs

log = logging.getLogger("agent.server")


class FormatGate:
    """The check that keeps a command from the log until all servers can read it.

    ``plain`` holds the command types that need no check, because all servers can read them whatever their fields are.
    """

    def __init__(self, raft: RaftLoop) -> None:
        self.plain: Collection[type[Command[Any]]] = ()
        self.format = 0
        """The format of the state for which ``plain`` was computed."""
        self.policy: FormatPolicy
        """The policy of this server's current term of leadership, which its duties set."""
        self._raft = raft
        self._servers: Mapping[str, ServerInfo] = {}

    def members_changed(self, servers: Mapping[str, ServerInfo]) -> None:
        """Updates the servers' formats from ``servers``: all servers that gossip knows, by ID.

        A Raft peer that gossip has reaped keeps the format that it advertised last.
        """
        configured = {each.id for each in self._raft.core.configuration.servers}
        self._servers = {**{id_: each for id_, each in self._servers.items() if id_ in configured}, **servers}
        self.refresh()

    def can_join(self, server: ServerInfo) -> bool:
        """Returns whether a server that is no Raft peer yet can read the current state."""
        return self.format_of(server.id) >= self._raft.machine.store.format

    def format_of(self, server_id: str) -> int:
        """Returns the newest data format that a server reads.

        A server that gossip does not know is assumed to read the format of the state, which it has had to read so far,
        and at least ``OLDEST_PEER``. One that advertises no format reads nothing that this version writes.
        """
        if server_id == self._raft.core.id:
            return FORMAT
        server = self._servers.get(server_id)
        return max(self._raft.machine.store.format, OLDEST_PEER) if server is None else server.format or 0

    # Writing

    def propose[R](self, command: Command[R], data: bytes, done: Callable[[R | PyconsulError], None]) -> None:
        """Proposes a command like ``RaftLoop.propose``, if all servers can read it. ``data`` is the encoded command.

        ``done`` gets NotYetError if a server is too old, or if it is too early for a TTL. If the command needs a newer
        format than the log has, an entry that raises the log's format is proposed first.
        """
        raft = self._raft
        if type(command) not in self.plain:
            self.refresh()
            need = required_format(command)
            try:
                for server in raft.core.configuration.servers:
                    self._require(server.id, need)
                if type(command) is ExpiringTxn:  # Any program may send one, so it must not close the way back.
                    self.policy.require(need.format, need.what)
            except (NotYetError, NotLeaderError) as error:
                asyncio.get_running_loop().call_soon(done, error)
                return
            if need.format > raft.machine.store.format:
                first = _format_marker(need.format)
                raft.propose(first, encode(first), lambda result: None)
        raft.propose(command, data, done)

    def encode_for(self, leader_id: str, command: Command[Any]) -> bytes:
        """Encodes a command for forwarding to the leader. Raises NotYetError if the leader is too old to read it."""
        self._require(leader_id, required_format(command))
        return encode(command)

    def _require(self, server_id: str, need: Requirement) -> None:
        known = self.format_of(server_id)
        if known < need.format:
            server = self._servers.get(server_id)
            name, release = (server.name, server.release) if server is not None else (server_id, RELEASES[known])
            raise NotYetError(
                f"server {name} has to be upgraded first: it runs pyconsul {release}, which cannot store "
                f"{need.what or 'this'}"
            )

    # Internals

    def oldest(self) -> int:
        """Returns the newest data format that all servers read, which is that of the oldest server."""
        return min((self.format_of(each.id) for each in self._raft.core.configuration.servers), default=FORMAT)

    def oldest_if_known(self) -> int | None:
        """Returns the result of ``oldest``, or None while one of the other Raft peers is unknown to gossip."""
        core = self._raft.core
        is_known = all(each.id == core.id or each.id in self._servers for each in core.configuration.servers)
        return self.oldest() if is_known else None

    def refresh(self) -> None:
        """Recomputes ``plain``. Call it also when the role or the format of the state has changed."""
        raft = self._raft
        before, self.format = self.format, raft.machine.store.format
        # An empty state has format 2 whatever the log has, so the first change may be a mere replay.
        if self.format > FORMAT_2 >= before:
            log.info("data format in use", extra=pairs(format=self.format))
        elif self.format > max(before, FORMAT_2):
            log.info(
                "data format in use, with no way back to versions before oldest_version",
                extra=pairs(format=self.format, oldest_version=RELEASES[self.format]),
            )
        # Before it has applied the log of former leaders, a leader does not know the format.
        is_known = not raft.is_leader or raft.leads_and_caught_up
        known = min(self.oldest(), self.format) if is_known else FORMAT_1
        self.plain = frozenset(command for command in COMMANDS if newest_format(command) <= known)


def _format_marker(number: int) -> Command[Any]:
    """Returns the command that raises the log's format to ``number``.

    Format 2 has no ``FormatSet``. Its marker is a transaction that only reads, and contains a node in that format's
    layout.
    """
    if number > FORMAT_2:
        return FormatSet(number, RELEASES[number])
    return Txn([NodeOp("get", Node("", "", "", ""))])
