"""A run in which the cluster forms on healthy hosts, then gets the conditions of a seed, and later its event."""

import asyncio
import dataclasses
import itertools
import json

from pyconsul.storage.raft_storage import SEGMENT_BYTES
from tests.sim.agents.cluster import AgentSimulation
from tests.sim.agents.harm import FAILED_TRANSFER, Observed, harms
from tests.sim.agents.http import request
from tests.sim.agents.machine import AgentMachine
from tests.sim.runtime import Process, Violation
from tests.support.slow_conditions import EVENT_AT_SECONDS, RUN_SECONDS, STEAL_PERIOD_SECONDS, Conditions
from tests.support.slow_workload import Workload

IDLE_CPU_SHARE = 0.02
START_SECONDS = 1.0
"""From the end of a process until the next one has loaded its code."""
TRANSFER = "/v1/operator/raft/transfer-leader"


class SlowSimulation(AgentSimulation):
    """``event``: instead of that of the seed."""

    def __init__(self, seed: int, event: str | None = None, story: bool = False) -> None:
        super().__init__(seed, faults=[], story=story)
        drawn = Conditions.of(seed)
        self.conditions = dataclasses.replace(drawn, event=event or drawn.event)
        self.setting.slow_network, self.setting.snapshot_threshold = 0.0005, 10_000
        self.setting.stabilization_seconds, self.setting.segment_bytes = 10, SEGMENT_BYTES  # the defaults
        self._spare = self.clients.pop()
        self._spare.name, self._spare.is_server = "s4", True
        self._leader = self.servers[0]
        self._began = 0.0
        self._elected_at: dict[int, float] = {}
        """By term."""

    @property
    def _elapsed_seconds(self) -> float:
        return self.runtime.now - self._began

    async def _play(self) -> None:
        await self.nemesis.settle()
        await asyncio.sleep(self.runtime.random.uniform(1.0, 2.0))
        workload = Workload(self._send)
        await workload.prepare()
        self._slow_down()
        self.runtime.after_step = self._note_leader
        event = self.begin(self._cause_event())
        figures = await workload.run(self.conditions, RUN_SECONDS)
        await event
        peers = await request(self._leader, "GET", "/v1/operator/raft/configuration?stale")
        read = await request(self._leader, "GET", "/v1/kv/small?stale")
        self.observed = Observed(
            figures,
            elections=list(self._elected_at.values())[1:],
            missing_voters=len(self.servers) - sum(each["Voter"] for each in json.loads(peers.body)["Servers"]),
            last_contact_seconds=float(read.headers.get("x-consul-lastcontact", "inf")) / 1000,
        )
        self.log("--", str(self.observed))
        self.counts.update(requests=figures.requests, failed=figures.failed_requests)
        if found := list(harms(self.conditions, self.observed)):
            raise Violation("; ".join(found))

    async def _send(self, method: str, path: str, body: bytes) -> tuple[int, bytes]:
        response = await request(self.clients[0], method, path, body, seconds_max=None)
        return response.status, response.body

    def _note_leader(self, process: Process) -> None:
        if process.owner in self.servers and process.owner.leads:
            term = process.owner.agent.consensus.raft.core.term
            if term not in self._elected_at:
                self._leader, self._elected_at[term] = process.owner, round(self._elapsed_seconds, 1)

    def _slow_down(self) -> None:
        conditions, self._began = self.conditions, self.runtime.now
        self.log("--", str(conditions))
        servers = [*sorted(self.servers, key=lambda each: not each.leads), self._spare]
        links = list(itertools.permutations([each.name for each in (*servers, *self.clients)], 2))
        self.network.late = dict.fromkeys(links, conditions.round_trip_seconds / 2)
        if conditions.has_thin_links:
            self.network.rates = dict.fromkeys(links, conditions.bytes_per_s)
        for place, server in enumerate(servers):
            server.disk_seconds = 0.0002
            server.sync_seconds = lambda place=place, server=server: conditions.seconds_of_sync(
                place, self._elapsed_seconds + server.process.syncing_seconds
            )
            if conditions.stolen:
                self.begin(self._steal_cpu(server))

    async def _steal_cpu(self, server: AgentMachine) -> None:
        while True:
            seconds = STEAL_PERIOD_SECONDS * self.runtime.random.uniform(0.8, 1.2)
            if process := server.process:
                process.cpu_share = IDLE_CPU_SHARE
                process.stand_still()
                await asyncio.sleep(seconds * self.conditions.stolen)
                process.go_on(input_first=True)
            await asyncio.sleep(seconds * (1 - self.conditions.stolen))

    async def _cause_event(self) -> None:
        await asyncio.sleep(EVENT_AT_SECONDS)
        event, leader = self.conditions.event, self._leader
        follower = self.runtime.random.choice([each for each in self.servers if each is not leader])
        victim = leader if self.conditions.role == "leader" else follower
        self.log("--", f"event: {event}")
        self.count(f"event: {event}")
        if event == "restart":
            await victim.terminate()
            await asyncio.sleep(START_SECONDS)
            victim.start()
        elif event == "transfer":
            self.log("--", f"transfer: {await request(leader, 'POST', TRANSFER)}")
        elif event == FAILED_TRANSFER:
            follower.kill()
            self.log("--", f"transfer: {await request(leader, 'POST', f'{TRANSFER}?id={follower.node_id}')}")
            follower.start()
        elif event == "new server":
            self.servers.append(self._spare)
            self._spare.start()
        elif event == "full disk":
            victim.disk_is_full = True
