"""Handles the events of the LAN pool that mean the same to servers and to client agents."""

from abc import ABC, abstractmethod
from typing import ClassVar

from pyconsul.agent.context import AgentContext
from pyconsul.agent.old_members import OldMembers
from pyconsul.agent.user_events import UserEvents
from pyconsul.gossip.context import GossipEvent
from pyconsul.local.anti_entropy import AntiEntropy
from pyconsul.server.membership import NEW_LEADER, server_of
from pyconsul.system.log import pairs


class LanEvents(ABC):
    """The receiver of the LAN pool's events. ``ServerLanEvents`` and ``ClientLanEvents`` handle those about members."""

    _SERVER_ADDED: ClassVar[str]
    _SERVER_REMOVED: ClassVar[str]
    """The log messages for servers that join or leave the LAN pool."""

    def __init__(self, context: AgentContext, sync: AntiEntropy, user_events: UserEvents) -> None:
        self._context = context
        self._sync = sync
        self._user_events = user_events
        self._old_members = OldMembers(context.logger)

    def receive(self, event: GossipEvent) -> None:
        if event.kind != "user":
            self._old_members.check(event.members)
            self._members_changed(event, self._log_servers(event))
        elif event.name == NEW_LEADER:
            self._sync.schedule_full_sync()
        else:
            self._user_events.receive(event, runs_commands=not self._context.config.disable_remote_exec)

    @abstractmethod
    def _members_changed(self, event: GossipEvent, joined_server: bool) -> None:
        """Handles an event about members, such as a join or a failure."""

    def _log_servers(self, event: GossipEvent) -> bool:
        """Logs which servers appeared or disappeared. Returns whether any appeared."""
        joined = False
        for member in event.members:
            info = server_of(member)
            if info is None or event.kind == "member-update":
                continue
            joined = event.kind == "member-join"
            text = self._SERVER_ADDED if joined else self._SERVER_REMOVED
            server = f"{info.name} (Addr: tcp/{info.rpc_address}) (DC: {info.datacenter})"
            self._context.role_logger.info(text, extra=pairs(server=server))
        return joined
