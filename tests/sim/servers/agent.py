"""A server agent in the simulator: the real one (agent/server_agent.py) with gossip, without HTTP and local services.

Real: how gossip events reach the server, joining and joining again, rejoining by the member snapshot, leaving in order.
"""

import asyncio
import logging
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

from pyconsul.agent.joining import RetryJoin, rejoin
from pyconsul.agent.old_members import OldMembers
from pyconsul.agent.server_agent import ServerAgent
from pyconsul.errors import StorageError
from pyconsul.gossip.context import GossipEvent
from pyconsul.gossip.pool.config import GossipConfig, lan_merge_check
from pyconsul.gossip.pool.pool import GossipPool
from pyconsul.server.consensus_server import ConsensusServer
from pyconsul.server.membership import Membership
from pyconsul.server.tags import server_tags
from pyconsul.system.tasks import Tasks
from tests.sim.runtime import Process

if TYPE_CHECKING:
    from tests.sim.servers.gossip_invariants import GossipChecker
    from tests.sim.servers.node import Node

SERF_PORT = 8301
DRAIN_SECONDS = 0.5
"""Between leaving gossip and ending (``leave_drain_time``, 5 s in real life)."""


class SimAgent(ServerAgent):
    """One life of it."""

    def __init__(self, owner: Node, server: ConsensusServer, process: Process, logger: logging.Logger) -> None:
        # Not Agent's: that makes the parts for HTTP and for local services too.
        cluster, settings = owner.cluster, server.config
        self.config: Any = SimpleNamespace(leave_drain_seconds=DRAIN_SECONDS)
        self.node_id = settings.node_id
        self.node_name = settings.node_name
        self.datacenter = settings.datacenter
        self.metrics = server.metrics
        self.ended = asyncio.Event()
        self.exit_code = 0
        self.wan = self._wan = None
        ownership = SimpleNamespace(is_left_out=False)
        self.local: Any = SimpleNamespace(sync=SimpleNamespace(schedule_full_sync=lambda: None, ownership=ownership))
        self._server = server
        self._logger = self._part_logger = logger
        self._tasks = Tasks(cluster.runtime.failures.append)
        self._join_tasks = Tasks(cluster.runtime.failures.append)
        self._started = [server.stop]
        self._left = False
        self._old_members = OldMembers(logger)
        self._owner = owner
        self._process = process
        self._checker: GossipChecker = cluster.gossip_checker
        setting = cluster.setting
        tags = server_tags(self.node_id, self.datacenter, settings.rpc_port, False, setting.expect, None)
        config = GossipConfig(
            name=self.node_name, bind_address=owner.host, bind_port=SERF_PORT, advertise_address=owner.host,
            advertise_port=SERF_PORT, default_port=SERF_PORT, tags=tags, compression=setting.compression,
            timings=setting.timings, snapshot_path=settings.data_dir / "serf" / "local.snapshot",
            merge_check=lan_merge_check(self.node_name, self.node_id, self.datacenter),
        )  # fmt: skip
        self.lan = GossipPool(config, process, cluster.runtime.random, self._heard, logger)

    async def start(self) -> None:
        """What ServerAgent does after the server has started. Raises ConfigError, StorageError."""
        self._checker.watch(self._owner, self.lan)
        self._server.gossip.attach(Membership(self.lan))
        await self.lan.start()
        self._started.append(self.lan.stop)
        self._process.spawn(self._end_when_left)
        others = [each.host for each in self._owner.cluster.nodes.values() if each is not self._owner]
        addresses = others if self._owner.cluster.setting.joins_all else others[:1]
        self._tasks.start(RetryJoin(self.lan, addresses, 30.0, 0, self._logger, self._fail).run())
        self._tasks.start(rejoin(self.lan))

    def _heard(self, event: GossipEvent) -> None:
        self._checker.event(self._owner, event)
        self._lan_event(event)

    async def _end_when_left(self) -> None:
        await self.ended.wait()
        try:
            await self.stop()
        except StorageError as error:
            self._owner.failed(error)
        else:
            self._owner.ended()
