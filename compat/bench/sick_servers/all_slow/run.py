"""One run with real processes: three servers and a client agent of one program, under the conditions of a seed."""

import asyncio
import http.client
import itertools
import sys
import threading
import time
from collections.abc import Sequence
from contextlib import ExitStack
from datetime import datetime
from pathlib import Path

import aiohttp
import msgspec

from compat.bench.sick_servers.all_slow.slow_host import SlowHost
from compat.bench.sick_servers.faults import fill_disk, full_disk_lines, shown
from compat.bench.sick_servers.hosts import RPC_PORT, Host, leader_of
from compat.bench.sick_servers.isolation import mount_memory, run_isolated
from compat.bench.sick_servers.links import Direction, shape
from pyconsul.testing.processes import wait_for
from tests.support.slow_conditions import EVENT_AT_SECONDS, RUN_SECONDS, Conditions
from tests.support.slow_workload import LARGE_VALUE, Figures, Workload
from tests.support.wan import LocalNetwork


class SeedPlan(msgspec.Struct):
    seed: int
    program: Sequence[str]
    logs: str
    seconds: float = RUN_SECONDS


class SeedResult(msgspec.Struct):
    """``event``: how it went. ``began``: the time of day, as in the logs. ``missing_voters``: at the end."""

    conditions: str
    figures: Figures
    missing_voters: int
    event: str
    evidence: str
    began: str


def measure(plan: SeedPlan) -> SeedResult:
    """Needs root. Raises RuntimeError if the cluster did not form, or the conditions could not be caused."""
    done = run_isolated(__name__, plan)
    if done.returncode:
        raise RuntimeError(done.stderr.decode()[-3000:])
    return msgspec.json.decode(done.stdout, type=SeedResult)


def _attempt(host: Host, method: str, path: str, body: bytes = b"") -> str:
    """A request that may fail. Tells how it went."""
    try:
        response = host.request(method, path, body)
    except (OSError, http.client.HTTPException) as error:
        return repr(error)
    return f"{response.status} {response.body.decode().strip()}"


class SlowCluster:
    """It forms on healthy hosts, with the program's default timings."""

    def __init__(self, stack: ExitStack, plan: SeedPlan) -> None:
        self._stack, self._plan, self._conditions = stack, plan, Conditions.of(plan.seed)
        common = plan.program, Path(plan.logs), mount_memory(stack)
        site = LocalNetwork(stack)
        *self._servers, self._spare = (SlowHost(stack, site, f"server{number}", *common) for number in (1, 2, 3, 4))
        self._agent = Host(stack, site, "agent", *common)
        self._links: list[Direction] = []
        self._over = threading.Event()

    def form(self) -> None:
        servers = self._servers
        for server in servers:
            if self._conditions.event == "full disk":
                server.mount_disk()
            server.join(servers, server=True, bootstrap_expect=len(servers))
        wait_for("all servers vote", lambda: len(servers[0].voters()) == len(servers))
        self._agent.join(servers)
        wait_for("all agents are in the catalog", lambda: len(self._agent.healthy_nodes()) == len(servers) + 1)
        leader = leader_of(servers)
        servers.sort(key=lambda server: server is not leader)

    async def measure(self) -> SeedResult:
        async with aiohttp.ClientSession(self._agent.http_url, connector=aiohttp.TCPConnector(limit=0)) as session:

            async def send(method: str, path: str, body: bytes) -> tuple[int, bytes]:
                try:
                    async with session.request(method, path, data=body) as response:
                        return response.status, await response.read()
                except aiohttp.ClientError as error:
                    return 0, repr(error).encode()

            directions = self._carry_packets()
            workload = Workload(send)
            await workload.prepare()
            self._slow_down(directions)
            began = datetime.now().time().isoformat("milliseconds")
            event = asyncio.create_task(asyncio.to_thread(self._cause_event))
            try:
                figures = await workload.run(self._conditions, self._plan.seconds)
            finally:
                self._over.set()
        return SeedResult(str(self._conditions), figures, self._missing_voters(), await event, self._evidence(), began)

    def _carry_packets(self) -> dict[tuple[str, str], Direction]:
        namespaces = [host.namespace for host in (*self._servers, self._spare, self._agent)]
        return shape(self._stack, namespaces, "ens33", Direction) if self._conditions.round_trip_seconds else {}

    def _slow_down(self, directions: dict[tuple[str, str], Direction]) -> None:
        conditions, began, servers = self._conditions, time.monotonic(), [*self._servers, self._spare]
        for one, other in itertools.permutations([*servers, self._agent], 2):
            self._links.append(Direction(delay_s=conditions.round_trip_seconds / 2, bytes_per_s=conditions.bytes_per_s))
            directions[one.address, other.address] = self._links[-1]
        for place, server in enumerate(servers):
            server.sync_seconds = lambda place=place: conditions.seconds_of_sync(place, time.monotonic() - began)
            if conditions.stolen:
                server.steal_cpu(conditions.stolen)

    def _cause_event(self) -> str:
        self._over.wait(EVENT_AT_SECONDS)
        leader, follower, _ = sorted(self._servers, key=lambda at: at.leader_address() != f"{at.address}:{RPC_PORT}")
        victim = leader if self._conditions.role == "leader" else follower
        match self._conditions.event:
            case "restart":
                victim.terminate()
                victim.start(wait=False)
                return f"{victim.name} was restarted"
            case "transfer":
                return f"{leader.name}: {_attempt(leader, 'POST', '/v1/operator/raft/transfer-leader')}"
            case "new server":
                self._spare.join(self._servers, server=True)
                self._servers.append(self._spare)
                return f"{self._spare.name} was started"
            case "full disk":
                fill_disk(self._stack, victim)
                while not self._over.wait(0.2) and not full_disk_lines(victim):  # it has allocated space ahead
                    _attempt(leader, "PUT", "/v1/kv/ballast", LARGE_VALUE)
                return f"{full_disk_lines(victim)} lines of the log of {victim.name} say that the disk is full"
        return "none"

    def _missing_voters(self) -> int:
        """A server with a full disk need not be one."""
        path = "/v1/operator/raft/configuration?stale"
        voters = max(_attempt(server, "GET", path).count('"Voter":true') for server in self._servers)
        return max(0, len(self._servers) - (self._conditions.event == "full disk") - voters)

    def _evidence(self) -> str:
        syncs, packets = sum(each.delayed_syncs for each in self._servers), sum(each.carried for each in self._links)
        effective = syncs and (packets or not self._conditions.round_trip_seconds)
        return shown(effective, f"{syncs} syncs and {packets} packets were delayed")


def main() -> None:
    with ExitStack() as stack:
        cluster = SlowCluster(stack, msgspec.json.decode(sys.stdin.buffer.read(), type=SeedPlan))
        cluster.form()
        result = asyncio.run(cluster.measure())
    sys.stdout.buffer.write(msgspec.json.encode(result))


if __name__ == "__main__":
    main()
