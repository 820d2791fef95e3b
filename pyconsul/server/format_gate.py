"""Tracks which data format (formats.py) the Raft peers can read, so that the leader logs nothing newer.

When all servers and the state have the newest format, or a command's type needs nothing new, a write costs only a
lookup in ``FormatGate.plain``.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection, Mapping
from typing import Any

from pyconsul.errors import NotYetError, PyconsulError, RpcError
from pyconsul.formats import FORMAT, FORMAT_1, FORMAT_2, RELEASES
from pyconsul.gossip.member import ALIVE
from pyconsul.model.catalog import Node
from pyconsul.net.format_probe import probe_format
from pyconsul.server.replication.raft_loop import RaftLoop
from pyconsul.server.rpc_methods import RpcPool
from pyconsul.server.tags import ServerInfo
from pyconsul.state.fsm.audit_header import with_header_of
from pyconsul.state.fsm.commands import Command, FormatSet, NodeOp, R, Txn, encode
from pyconsul.state.fsm.first_release import encode_for_first_release
from pyconsul.state.fsm.required_format import Requirement, newest_format, required_format, without_dispensable
from pyconsul.state.fsm.since import COMMANDS
from pyconsul.system.log import pairs

log = logging.getLogger("agent.server")

PROBE_SECONDS = 10.0
"""How often servers that advertise no format are probed: they may have been upgraded."""


class FormatGate:
    """The check that keeps a command from the log until all servers can read it, and encodes it for the oldest server.

    ``plain`` holds the command types that need no check, because all servers can read them whatever their fields are.
    """

    def __init__(self, raft: RaftLoop, pool: RpcPool) -> None:
        self.plain: Collection[type[Command[Any]]] = ()
        self.format = 0
        """The format of the state for which ``plain`` was computed."""
        self._raft = raft
        self._pool = pool
        self._servers: Mapping[str, ServerInfo] = {}
        self._probed: dict[str, int] = {}
        raft.encode = self.encode
        raft.on_configuration = self.refresh

    def members_changed(self, servers: Mapping[str, ServerInfo]) -> None:
        """Updates the servers' formats from ``servers``: all servers that gossip knows, by ID.

        A Raft peer that gossip has reaped keeps the format that it advertised last.
        """
        configured = {each.id for each in self._raft.core.configuration.servers}
        self._servers = {**{id_: each for id_, each in self._servers.items() if id_ in configured}, **servers}
        self.refresh()

    async def watch(self) -> None:
        """Probes the servers that advertise no format, until it is cancelled."""
        while True:
            await asyncio.sleep(PROBE_SECONDS)
            for server in self._configured():
                if server is not None and server.format is None and server.status == ALIVE:
                    await self._probe(server)

    async def learn_format(self, server: ServerInfo) -> None:
        """Probes a server for its data format, if it advertises none.

        This is for servers that are not Raft peers, because only peers are probed periodically.
        """
        if server.format is None:
            await self._probe(server)

    def can_join(self, server: ServerInfo) -> bool:
        """Returns whether a server that is no Raft peer yet can read the current state.

        Call ``learn_format`` first.
        """
        return self.format_of(server.id) >= self._raft.machine.store.format

    def format_of(self, server_id: str) -> int:
        """Returns the newest data format that a server reads.

        A server that gossip does not know is assumed to read the format of the state, which it has had to read so far.
        """
        if server_id == self._raft.core.id:
            return FORMAT
        server = self._servers.get(server_id)
        if server is not None and server.format is not None:
            return server.format
        so_far = self._raft.machine.store.format
        return so_far if server is None else self._probed.get(server_id, min(so_far, FORMAT_2))

    # Writing

    def propose(self, command: Command[R], data: bytes, done: Callable[[R | PyconsulError], None]) -> None:
        """Proposes a command like ``RaftLoop.propose``, if all servers can read it. ``data`` is the encoded command.

        ``done`` gets NotYetError if a server is too old. If the command needs a newer format than the log has, an entry
        that raises the log's format is proposed first.
        """
        raft = self._raft
        if type(command) not in self.plain:
            self.refresh()
            need = required_format(command)
            try:
                for server in raft.core.configuration.servers:
                    self._require(server.id, need)
            except NotYetError as error:
                asyncio.get_running_loop().call_soon(done, error)
                return
            if need.format > raft.machine.store.format:
                first = _format_marker(need.format)
                raft.propose(first, encode(first), lambda result: None)
            command = without_dispensable(command, self.oldest())
            data = with_header_of(self.encode(command), data)
        raft.propose(command, data, done)

    def encode(self, command: Command[Any]) -> bytes:
        """Encodes a command for the leader's log, in a layout that all servers read."""
        return encode_for_first_release(command) if self.oldest() == FORMAT_1 else encode(command)

    def encode_for(self, leader_id: str, command: Command[Any]) -> bytes:
        """Encodes a command for forwarding to the leader. Raises NotYetError if the leader is too old to read it."""
        self._require(leader_id, required_format(command))
        known = self.format_of(leader_id)
        command = without_dispensable(command, known)
        return encode_for_first_release(command) if known == FORMAT_1 else encode(command)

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

    def _configured(self) -> list[ServerInfo | None]:
        return [self._servers.get(each.id) for each in self._raft.core.configuration.servers]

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
        oldest = self.oldest()
        known = min(oldest, self.format) if is_known else FORMAT_1
        self.plain = frozenset(
            command
            for command in COMMANDS
            if newest_format(command) <= known and newest_format(command, True) <= oldest
        )

    async def _probe(self, server: ServerInfo) -> None:
        try:
            self._probed[server.id] = await probe_format(self._pool.client(server.rpc_address))
        except RpcError:  # The server keeps its last known format.
            return
        self.refresh()


def _format_marker(number: int) -> Command[Any]:
    """Returns the command that raises the log's format to ``number``.

    Format 2 has no ``FormatSet``. Its marker is a transaction that only reads, and contains a node in that format's
    layout.
    """
    if number > FORMAT_2:
        return FormatSet(number, RELEASES[number])
    return Txn([NodeOp("get", Node("", "", "", ""))])
