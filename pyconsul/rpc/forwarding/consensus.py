"""A client agent's stand-in for a server's Raft layer, used by anti-entropy."""

from collections.abc import Callable
from typing import Any

from pyconsul.errors import CallerError, DecodeError, NoLeaderError, PyconsulError
from pyconsul.model.session import Session
from pyconsul.rpc.forwarding.anti_entropy import CLIENT_APPLY, CLIENT_CATALOG, CatalogSlice
from pyconsul.rpc.forwarding.client_side import ClientRpc, call_server
from pyconsul.server.backend import AlwaysHealthy, RaftPeer, ReadMeta, ReadMode, result_of
from pyconsul.state.fsm import commands
from pyconsul.state.fsm.commands import Command
from pyconsul.state.store import Store


class ClientConsensus:
    """ConsensusApi (server/backend.py) for a client agent's own services and checks.

    Commands are sent to a server. ``read`` fetches the agent's node with its services and checks from the catalog into
    ``store``. HTTP requests do not come here: ``ClientRpc.http`` forwards them. ``secret_for`` chooses the token for a
    command, or for a read (None).
    """

    is_leader = False
    health = AlwaysHealthy()

    def __init__(
        self, rpc: ClientRpc, node: str, secret_for: Callable[[Command[Any] | None], str] = lambda command: ""
    ) -> None:
        self._rpc = rpc
        self._node = node
        self._secret_for = secret_for
        self._store = Store()

    @property
    def store(self) -> Store:
        """The result of the last ``read``; empty before the first."""
        return self._store

    def read_now(self, mode: ReadMode) -> ReadMeta | None:
        return None

    def read_then(self, mode: ReadMode, done: Callable[[ReadMeta | PyconsulError], None]) -> None:
        def found(result: CatalogSlice | PyconsulError) -> None:
            if isinstance(result, PyconsulError):
                done(result)
                return
            store = Store()
            store.catalog.node_table.load(result.nodes)
            store.catalog.service_table.load(result.services)
            store.catalog.check_table.load(result.checks)
            self._store = store
            done(ReadMeta(known_leader=True, last_contact_ms=0, forwarded=True))

        call_server(self._rpc, CLIENT_CATALOG, (self._secret_for(None), self._node, mode), found)

    async def read(self, mode: ReadMode) -> ReadMeta:
        return await result_of(lambda done: self.read_then(mode, done))

    def precondition(self, secret: str) -> None:
        """Returns None, because only followers make optimistic writes, which need a precondition."""

    def submit[R](
        self,
        command: Command[R],
        done: Callable[[R | PyconsulError], None],
        by: bytes = b"",
        precondition: object = None,
    ) -> None:
        self._send(command, "", done)

    def _send[R](self, command: Command[R], secret: str, done: Callable[[R | PyconsulError], None]) -> None:
        def decoded(result: bytes | PyconsulError) -> None:
            if isinstance(result, PyconsulError):
                done(result)
                return
            try:
                done(commands.decode_result(command, result))
            except DecodeError as error:
                done(error)

        argument = secret or self._secret_for(command), commands.encode(command)
        is_sync = isinstance(command, commands.Register | commands.Deregister)
        call_server(self._rpc, CLIENT_APPLY, argument, decoded, is_urgent=is_sync)

    async def write[R](self, command: Command[R], by: bytes = b"") -> R:
        return await result_of(lambda done: self.submit(command, done))

    async def write_as[R](self, command: Command[R], secret: str) -> R:
        """Writes a command with the ACL token ``secret``. If that is empty, ``secret_for`` chooses the token."""
        return await result_of(lambda done: self._send(command, secret, done))

    def renew_now(self, session_id: str) -> Session | None:
        return None

    async def renew_session(self, session_id: str, precondition: object = None) -> Session | None:
        raise CallerError("sessions are renewed by servers", 500)

    async def announce_restore(self, id_: str, state_bytes: int, log_bytes: int) -> None:
        """Does nothing, because only servers need disk space for restoring a snapshot."""

    async def session_times(self) -> dict[str, float]:
        return {}

    def leader_address(self) -> str:
        return ""

    def peer_addresses(self) -> list[str]:
        return []

    async def raft_configuration(self, stale: bool) -> tuple[list[RaftPeer], int]:
        raise NoLeaderError
