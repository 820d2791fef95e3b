"""Tells a server's consensus and its WAN pool about the members of the LAN pool."""

from pyconsul.agent.context import AgentContext
from pyconsul.agent.lan_events import LanEvents
from pyconsul.agent.user_events import UserEvents
from pyconsul.agent.wan import Wan
from pyconsul.gossip.context import GossipEvent
from pyconsul.local.anti_entropy import AntiEntropy
from pyconsul.server.consensus_server import ConsensusServer
from pyconsul.server.membership import view_of


class ServerLanEvents(LanEvents):
    _SERVER_ADDED, _SERVER_REMOVED = "Adding LAN server", "Removing LAN server"

    def __init__(
        self, context: AgentContext, sync: AntiEntropy, user_events: UserEvents, server: ConsensusServer,
        wan: Wan | None,
    ) -> None:  # fmt: skip
        super().__init__(context, sync, user_events)
        self._server = server
        self._wan = wan

    def _members_changed(self, event: GossipEvent, joined_server: bool) -> None:
        if event.kind == "member-reap":
            self._server.duties.members_reaped([view_of(member) for member in event.members])
        self._server.members_changed(joined_server, [member.name for member in event.members])
        if joined_server and self._wan is not None:
            self._wan.flood_join(event.members)
