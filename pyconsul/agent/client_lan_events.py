"""Keeps a client agent's list of servers current by gossip, and adopts the settings that the servers advertise."""

import asyncio

from pyconsul.agent.client_join import ClientJoin
from pyconsul.agent.context import AgentContext
from pyconsul.agent.http import AgentHttp
from pyconsul.agent.inherited_settings import ONLY_SERVERS_TRANSLATE, with_limits_of_servers
from pyconsul.agent.lan_events import LanEvents
from pyconsul.agent.user_events import UserEvents
from pyconsul.gossip.context import GossipEvent
from pyconsul.gossip.member import ALIVE, FAILED
from pyconsul.gossip.pool.config import SERVER_ROLE
from pyconsul.gossip.pool.pool import GossipPool
from pyconsul.local.anti_entropy import AntiEntropy
from pyconsul.model.addresses import TRANSLATES_TAG
from pyconsul.rpc.forwarding.client_side import ClientRpc
from pyconsul.server.membership import server_of
from pyconsul.system.log_throttle import LogThrottle


class ClientLanEvents(LanEvents):
    """A client agent's receiver of gossip events. It sets ``server_joined`` whenever it knows a live server."""

    _SERVER_ADDED, _SERVER_REMOVED = "adding server", "removing server"

    def __init__(
        self, context: AgentContext, sync: AntiEntropy, user_events: UserEvents, lan: GossipPool, rpc: ClientRpc,
        http: AgentHttp, retry_join: ClientJoin, server_joined: asyncio.Event,
    ) -> None:  # fmt: skip
        super().__init__(context, sync, user_events)
        self._lan = lan
        self._rpc = rpc
        self._http = http
        self._retry_join = retry_join
        self._server_joined = server_joined
        self._translation_throttle = LogThrottle()

    def _members_changed(self, event: GossipEvent, joined_server: bool) -> None:
        servers = self._rpc.servers
        found = (server_of(member) for member in self._lan.members(SERVER_ROLE) if member.status == ALIVE)
        servers.update([each for each in found if each and each.datacenter == self._context.config.datacenter])
        if servers:
            self._server_joined.set()
        self._retry_join.members_changed(has_server=bool(servers))
        if any(member.tags.get("role") == SERVER_ROLE for member in event.members):
            self.inherit_settings()
        if joined_server:
            self._sync.schedule_full_sync()
        for member in event.members:
            info = server_of(member) if member.status == FAILED else None
            if info is not None and info.rpc_address not in servers.addresses():
                # Closing the connections ends the wait for the failed server. Pending calls that are safe to retry move
                # to another server, and the others fail.
                self._rpc.pool.drop(info.rpc_address)

    def inherit_settings(self) -> None:
        """Adopts the size limits that the servers advertise, and warns if only they have ``translate_wan_addrs``.

        Failed servers count, too: during an outage, a large write must not be refused for its size.
        """
        servers = [member.tags for member in self._lan.members(SERVER_ROLE) if member.status in (ALIVE, FAILED)]
        config = with_limits_of_servers(self._context.config, servers)
        if config.limits != self._http.api.config.limits:
            self._http.configure(config)
        differs = not config.translate_wan_addrs and any(TRANSLATES_TAG in tags for tags in servers)
        if differs and self._translation_throttle.allows():
            self._context.logger.warning(ONLY_SERVERS_TRANSLATE)
