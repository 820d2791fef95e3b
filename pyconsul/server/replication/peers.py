"""The Raft peers: their addresses, and which connections are needed."""

from __future__ import annotations

import msgspec

from pyconsul.net.raft_transport import RaftTransport
from pyconsul.raft.core import Raft
from pyconsul.raft.messages import AnyMessage

_encode = msgspec.msgpack.Encoder(enc_hook=bytes).encode  # the hook reads large entries from disk


class Peers:
    """``known_addresses``: of all servers that gossip knows. With these a new server, whose configuration is empty, can
    reply to the leader.
    """

    def __init__(self, core: Raft, transport: RaftTransport) -> None:
        self.known_addresses: dict[str, str] = {}
        self._core = core
        self._transport = transport
        self._configured: dict[str, str] = {}
        self._leaving: dict[str, str] = {}  # removed, but not notified yet

    def send(self, message: AnyMessage) -> None:
        """Messages to a peer without a known address are lost. Raises StorageError for entries that cannot be read."""
        address = self.address_of(message.to)
        if address is not None:
            self._transport.send(address, _encode(message))

    def may_send(self, server_id: str) -> bool:
        """Whether this server's messages are accepted: it is a peer, or gossip knows it. New servers accept all."""
        if server_id == self._core.id:
            return False
        configured = self._configured
        return not configured or server_id in configured or server_id in self.known_addresses

    def at(self, address: str) -> list[str]:
        """IDs of the peers with this address."""
        return [peer for peer in self._core.progress() if self.address_of(peer) == address]

    def configuration_changed(self) -> None:
        servers = self._core.configuration.servers
        former, self._configured = self._configured, {each.id: each.address for each in servers}
        self._leaving.update({id_: at for id_, at in former.items() if id_ not in self._configured})
        self._close_others()

    def tick(self) -> None:
        if self._leaving and not self._leaving.keys() <= self._core.progress().keys():
            self._close_others()

    def _close_others(self) -> None:
        """Closes connections to servers that left.

        A leader keeps those to servers that do not know yet that they were removed.
        """
        peers = self._core.progress()
        self._leaving = {id_: at for id_, at in self._leaving.items() if id_ in peers}
        wanted = {*self._configured.values(), *self._leaving.values()}
        wanted.discard(self._configured.get(self._core.id, ""))
        self._transport.keep_only(wanted)

    def address_of(self, server_id: str) -> str | None:
        # Gossip knows first when a server has come back under another address; the configuration follows.
        known = self.known_addresses.get(server_id)
        if known is not None:
            return known
        for server in self._core.configuration.servers:
            if server.id == server_id:
                return server.address
        return self._leaving.get(server_id)
