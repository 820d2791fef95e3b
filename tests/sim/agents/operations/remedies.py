"""Does what the agents' messages say, when a cluster has not healed by itself."""

import asyncio
import re
from collections.abc import Iterable
from typing import TYPE_CHECKING

from tests.sim.agents.http import request
from tests.sim.agents.operations.hosts import Host, expects
from tests.sim.runtime import Violation

if TYPE_CHECKING:
    from tests.sim.agents.operations.operator import Operator

RECENT_SECONDS = 70.0
"""A reason that lasts is logged once a minute."""


class Remedies:
    def __init__(self, operator: Operator) -> None:
        self._operator, self._cluster = operator, operator.cluster

    def check_nobody_else_is_kept_out(self) -> None:
        """Only a second cluster that has a majority of its voters may keep a new server out."""
        servers = self._cluster.servers
        for leader in (each for each in servers if each.leads):
            strangers = [each for each in servers if each.log not in (None, leader.log) or self._is_out(each, leader)]
            strangers = [each for each in strangers if each.log is not None and each.core is not None]
            ids = {each.node_id for each in strangers}
            if any(2 * len(ids.intersection(each.core.voters)) > len(each.core.voters) for each in strangers):
                continue
            for each in servers:
                if each.log is None and self._is_out(each, leader) and leader.knows(each):
                    raise Violation(f"{each.name} is new and is kept out, although no other cluster can elect a leader")

    @staticmethod
    def _is_out(host: Host, leader: Host) -> bool:
        return all(each.id != host.node_id for each in leader.core.configuration.servers)

    async def follow_a_message(self) -> bool:
        """Returns False if none names a step. Without a mistake, only client agents may need new join addresses."""
        remedies = [self._join_client_agents]
        if self._operator.has_erred:
            remedies = [self._rebuild_stopped, self._separate, self._help_election, *remedies]
        for remedy in remedies:
            if await remedy():
                self._cluster.log("--", f"operator: has followed a message: {remedy.__name__}")
                self._cluster.count(f"remedy: {remedy.__name__.strip('_').replace('_', ' ')}")
                self._operator.outages += 1
                return True
        return False

    async def _rebuild(self, hosts: Iterable[Host], keeps_id: bool) -> None:
        for each in hosts:
            await each.stop()
            each.wipe(keeps_id)
            each.founding = expects(0)
            self._operator.start(each)

    async def _rebuild_stopped(self) -> bool:
        stopped = [each for each in self._cluster.servers if not each.runs and each.says("cannot go on")]
        await self._rebuild(stopped, keeps_id=True)
        return bool(stopped)

    async def _separate(self) -> bool:
        """The operator keeps the cluster that has a leader and the most servers, and of those the older one."""
        servers, logs, since = self._cluster.servers, self._cluster.history.logs, self._cluster.runtime.now
        said = [text for each in servers for text in each.says("data directory", since - RECENT_SECONDS)]
        leaders = [each for each in servers if each.leads]
        is_split = any(each.says("If the lost servers return", since - RECENT_SECONDS) for each in servers)
        if not leaders or not (is_split or any("another cluster" in text or "Two nodes" in text for text in said)):
            return False
        kept = max(leaders, key=lambda it: (sum(each.log is it.log for each in servers), -logs.index(it.log)))
        others = [each for each in servers if each.log is not None]
        others = [each for each in others if each.log is not kept.log or self._is_out(each, kept)]
        await self._rebuild(others, keeps_id=False)
        return bool(others)

    async def _help_election(self) -> bool:
        servers = self._cluster.servers
        advice = {each: str(found) for each in servers if each.agent and (found := each.agent.operations.leaderless())}
        for host, text in advice.items():
            self._cluster.log("--", f"doctor at {host.name}: {text}")
        said = " ".join(advice.values())
        if await self.join([host for host, text in advice.items() if "pyconsul join" in text]):
            return True
        if found := re.search(r"force-leave (?:-prune )?(\w+)", said):
            await request(next(iter(advice)), "PUT", f"/v1/agent/force-leave/{found[1]}")
            return True
        named = set(re.findall(r"10\.0\.0\.\d+", said))
        retired = [each for each in self._cluster.hosts if not each.is_wanted and each.log and each.host in named]
        if retired and "Start" in said and not any(each.leads for each in servers):
            for each in retired:
                each.is_wanted = True
                self._operator.start(each)
            return True
        if any(each.leads for each in servers):
            return False
        with_data = [each for each in servers if each.applied]
        if with_data and ("peers.json" in said or any(each.says("peers.json") for each in servers)):
            newest = max((each.log for each in with_data), key=self._cluster.history.logs.index)
            await self._operator.recover([each for each in with_data if each.log is newest])
            return True
        if not with_data and ("-bootstrap" in said or "waits for" in said):
            await asyncio.gather(*(each.stop() for each in servers))
            for each in servers:
                if "raft folder is moved away" in advice.get(each, ""):
                    each.wipe(keeps_id=True)
                each.founding = expects(len(servers))
                self._operator.start(each)
            return True
        return False

    async def _join_client_agents(self) -> bool:
        """Those that say that they know no server."""
        ready = [(each, await request(each, "GET", "/v1/status/ready")) for each in self._cluster.clients]
        return await self.join([each for each, response in ready if b"knows no server" in response.body])

    async def join(self, hosts: Iterable[Host]) -> bool:
        """Returns whether one of them was not yet a member at one of the servers."""
        servers = [each for each in self._cluster.servers if each.agent]
        missing = [(host, server) for host in hosts for server in servers if not host.knows(server)]
        for host, server in missing:
            await host.join(server)
        return bool(missing)
