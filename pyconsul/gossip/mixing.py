"""Detects that this LAN pool has been mixed with a cluster of Consul, and when the two are separate again.

pyconsul's agents ignore Consul's servers, but Consul's client agents gossip each cluster's members to the other. An
alive message about a server of Consul may be stale, so it only provides *leads*: the addresses of its sender and of
that server. A server of pyconsul then reads the member list of each lead.

The pool is mixed as long as such a list includes both a server of Consul and the reader. The pauses between reads grow
with the pool, like the push/pull interval. See docs/design/gossip.md, "Clusters of Consul stay apart".
"""

import logging
import math
from collections.abc import Callable, Iterable, Sequence

from pyconsul.gossip.foreign import (
    CLIENT_ROLE,
    SERVER_ROLE,
    Endpoint,
    consul_servers,
    endpoint_of,
    living,
    role_in_consul,
)
from pyconsul.gossip.member import ALIVE, address_text, normal_address
from pyconsul.gossip.messages import Alive, NodeState
from pyconsul.gossip.serf import LOGGER, Serf
from pyconsul.gossip.swim import push_pull_interval

LEADS_MAX = 8
TRIES = 3
"""How many reads of a peer's member list must show no mix with Consul's cluster before the peer is no longer asked.

One read is not enough, because the peer may learn of this server a little later.
"""
RECHECK_PROBES = 10
"""The pause, in probe intervals, between reads of a member list while the pool is mixed, and between relayed claims."""
LOG_SECONDS = 60.0
NAMED_MAX, NAMED_CHARACTERS_MAX = 5, 60
REMEDY = 'To part them, follow "Separate two clusters" in docs/operate/recovery.md'


class Mixing:
    """The detector that reads peers' member lists to find out whether the pool is mixed with a cluster of Consul.

    The callback ``read`` requests a peer's members, and the response must be passed to ``read_done``. One read runs at
    a time. ``warning`` names the agents involved and the remedy, in a sentence each; it is empty unless the pool is
    mixed.
    """

    def __init__(self, serf: Serf, read: Callable[[Endpoint], None]) -> None:
        self.warning = ""
        self._serf = serf
        self._context = serf.context
        self._read = read
        self._leads: dict[Endpoint, int] = {}
        """The peers whose member lists are to be read, each with its remaining tries. The first is being read."""
        self._relayed_at = self._logged_at = -math.inf

    def heard(self, claim: Alive, source: Endpoint) -> None:
        """Handles a refused alive message: if it is about a server of Consul, the two clusters may be mixed.

        Only servers check that. So the message is relayed to pyconsul's servers, at a limited rate, because pyconsul's
        agents do not gossip it.
        """
        if role_in_consul(claim) != SERVER_ROLE:
            return
        self._follow([(normal_address(source[0]), source[1]), endpoint_of(claim)])
        if self._context.now - self._relayed_at < self._pause(RECHECK_PROBES):
            return
        self._relayed_at = self._context.now
        for server in self._serf.members.of_role(SERVER_ROLE):
            if server.status == ALIVE and server.name != self._serf.me:
                self._serf.swim.send(server.address, server.port, [claim.encode()])

    def seen(self, nodes: Sequence[NodeState]) -> None:
        """On a server, starts checking for a mix if a refused push/pull lists both this agent and servers of Consul."""
        self._follow(map(endpoint_of, self._servers_beside_us(nodes)))

    def read_done(self, nodes: Sequence[NodeState]) -> None:
        """Evaluates a peer's member list, and schedules the next read. ``nodes`` is empty if the read has failed."""
        lead = next(iter(self._leads))
        if servers := self._servers_beside_us(nodes):
            self._leads[lead] = TRIES
            self._follow(map(endpoint_of, servers))
            self._report(servers, nodes)
            self._context.after(self._pause(RECHECK_PROBES), self._read_first)
            return
        if tries := self._leads.pop(lead) - 1:
            self._leads[lead] = tries
        if self._leads:
            self._context.after(self._pause(1), self._read_first)
        elif self.warning:
            self.warning = ""
            self._context.info(LOGGER, "serf: This cluster is no longer mixed with one of Consul")

    def _follow(self, leads: Iterable[Endpoint]) -> None:
        if self._serf.config.tags.get("role") != SERVER_ROLE:
            return
        idle = not self._leads
        allowed = self._serf.swim.config.allowed
        for lead in leads:
            if len(self._leads) < LEADS_MAX and len(lead[0]) in (4, 16) and (allowed is None or allowed(lead[0])):
                self._leads.setdefault(lead, TRIES)
        if idle and self._leads:
            self._read_first()

    def _read_first(self) -> None:
        self._read(next(iter(self._leads)))

    def _pause(self, probes: int) -> float:
        swim = self._serf.swim
        return push_pull_interval(probes * swim.timings.probe_interval, len(swim.order))

    def _servers_beside_us(self, nodes: Sequence[NodeState]) -> list[NodeState]:
        """Returns Consul's servers among ``nodes``, provided that this agent is among the nodes too."""
        me = self._serf.swim.nodes[self._serf.me]
        listed = any(node.name == me.name and node.meta == me.meta for node in living(nodes))
        return consul_servers(nodes) if listed else []

    def _report(self, servers: Sequence[NodeState], nodes: Sequence[NodeState]) -> None:
        agents = sorted(node.name for node in living(nodes) if role_in_consul(node) == CLIENT_ROLE)
        known = _listed(sorted(f"{node.name} ({address_text(node.address)})" for node in servers))
        what = f"This cluster is mixed with that of Consul's servers {known}"
        if agents:
            what += f": these agents send requests to both: {_listed(agents)}"
        before, self.warning = self.warning, f"{what}. {REMEDY}"
        if self.warning != before or self._context.now - self._logged_at >= LOG_SECONDS:
            self._logged_at = self._context.now
            self._context.log(LOGGER, logging.ERROR, f"serf: {self.warning}")


def _listed(names: Sequence[str]) -> str:
    """Joins the first few names and counts the rest, so that the warning fits into an HTTP header."""
    count = 1
    while count < min(len(names), NAMED_MAX) and len(", ".join(names[: count + 1])) <= NAMED_CHARACTERS_MAX:
        count += 1
    more = f" and {len(names) - count:,} more" if count < len(names) else ""
    return ", ".join(names[:count])[:NAMED_CHARACTERS_MAX] + more
