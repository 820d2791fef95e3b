"""The Raft peers: their addresses, which connections are needed, and which links lose packets."""

from collections.abc import Callable

import msgspec

from pyconsul.net.raft_transport import RaftTransport
from pyconsul.raft.core import Raft
from pyconsul.raft.messages import AnyMessage
from pyconsul.raft.quorum import majority
from pyconsul.raft.role import CAMPAIGNING

LOSSY_TIMEOUTS = 4
"""For how many election timeouts a link counts as lossy after packet loss has stalled it."""

_encode = msgspec.msgpack.Encoder(enc_hook=bytes).encode  # The hook reads the data of large entries from disk.


class Peers:
    """The link between the Raft core, which names servers by ID, and the transport, which knows only addresses.

    ``known_addresses`` has the addresses of the servers that gossip knows, unless they have left. It lets a new server,
    whose Raft configuration is still empty, reply to the leader.
    """

    def __init__(self, core: Raft, transport: RaftTransport) -> None:
        self.known_addresses: dict[str, str] = {}
        self.silent_voters: list[str] = []
        """While this server campaigns: the IDs of the voters that do not respond to it."""
        self._core = core
        self._transport = transport
        self._configured: dict[str, str] = {}
        self._leaving: dict[str, str] = {}  # The addresses of removed servers that have not been told yet, by ID.
        self._lossy_until: dict[str, int] = {}  # For each address: the tick until which its link counts as lossy.
        transport.on_lossy = self._on_lossy
        transport.on_progress = self._on_progress

    def send(self, message: AnyMessage) -> None:
        """Sends a Raft message, or drops it if the receiver's address is unknown.

        Raises StorageError if a large entry cannot be read from disk.
        """
        address = self.address_of(message.to)
        if address is not None:
            self._transport.send(address, _encode(message))

    def may_send(self, server_id: str, may_follow: Callable[[str], bool]) -> bool:
        """Returns whether Raft messages from ``server_id`` are accepted.

        A sender outside the configuration may be a leader that was added without this server's knowledge. Its messages
        are accepted only while no other leader is known: by a new server at once, and by any other server if
        ``may_follow`` says that the sender belongs to the same cluster.
        """
        core, configured = self._core, self._configured
        if server_id == core.id:
            return False
        if server_id in configured or server_id == core.leader_id or server_id in core.peers:
            return True
        if core.leader_id:
            return False
        return not configured or (server_id in self.known_addresses and may_follow(server_id))

    def at(self, address: str) -> list[str]:
        """Returns the IDs of this leader's followers that have this address."""
        return [peer for peer in self._core.progress() if self.address_of(peer) == address]

    def configuration_changed(self) -> None:
        servers = self._core.configuration.servers
        former, self._configured = self._configured, {each.id: each.address for each in servers}
        self._leaving.update({id_: at for id_, at in former.items() if id_ not in self._configured})
        self._close_others()

    def tick(self) -> None:
        if self._leaving and not self._leaving.keys() <= self._core.progress().keys():
            self._close_others()
        if self._lossy_until:
            self._lossy_until = {at: until for at, until in self._lossy_until.items() if self._core.ticks < until}
        core = self._core
        if core.role not in CAMPAIGNING:
            self.silent_voters.clear()
        # Voters get one heartbeat interval to respond. Until then, the list from the previous election stays.
        elif core.election_elapsed > core.config.heartbeat_ticks:
            self.silent_voters = [voter for voter in core.voters if voter not in core.votes]

    def _on_progress(self, address: str) -> None:
        for peer in self.at(address):
            self._core.follower_is_receiving(peer)

    def _on_lossy(self, address: str) -> None:
        self._lossy_until[address] = self._core.ticks + LOSSY_TIMEOUTS * self._core.config.election_ticks

    def is_lossy(self, server_id: str) -> bool:
        """Returns whether packet loss has recently stalled the connection to a server."""
        return self.address_of(server_id) in self._lossy_until

    def quorum_is_lossy(self) -> bool:
        """Returns whether this server reaches a quorum only over lossy links, which another leader might avoid."""
        voters = self._core.voters
        if not self._lossy_until or len(voters) <= 2:  # With two voters, either leader needs the same link.
            return False
        return sum(not self.is_lossy(voter) for voter in voters) < majority(len(voters))

    def _close_others(self) -> None:
        """Closes the connections to servers that are not in the Raft configuration.

        A leader stays connected to a removed server while it still has to tell that server of the removal.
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
