"""Plays one day against one program's server and client agent, and measures what it costs them."""

import asyncio
import sys
from collections import defaultdict
from dataclasses import dataclass, field

from compat.bench.day.answers import Answers
from compat.bench.day.clients import AgentClient, http_session
from compat.bench.day.inventory import READS_CATALOG, Inventory
from compat.bench.day.phases import Day
from compat.bench.deployment import Deployment
from compat.bench.peers import PeerProcess, Pyconsul
from compat.bench.waiting import wait_for_rest, wait_until

ROLES = SERVER, CLIENT = ("server", "client agent")
FLAGS = (
    "-log-level=info",
    "-hcl=limits { http_max_conns_per_client = 19000 }",
    "-hcl=performance { raft_multiplier = 1 }",
    '-hcl=telemetry { prometheus_retention_time = "60s" disable_hostname = true }',
)
START_POLL_SECONDS = 0.25
"""Asking more often whether an agent is ready would add to the cost of its start."""
IDLE_SHARE_MAX = 0.02
"""The share of a core that the two agents may use without requests."""


@dataclass
class Outcome:
    """What one day has cost. ``seconds`` has the CPU time by role and phase, and ``peak_bytes`` the memory by role."""

    seconds: dict[str, dict[str, float]] = field(default_factory=lambda: {role: defaultdict(float) for role in ROLES})
    peak_bytes: dict[str, int] = field(default_factory=dict)
    answers: Answers = field(default_factory=Answers)


def play(peer: Pyconsul, fleet: Inventory, hours: int) -> Outcome:
    peer.poll_seconds = START_POLL_SECONDS
    with Deployment(peer, servers=1, rules=READS_CATALOG, flags=FLAGS).running() as deployment:
        (server,) = peer.servers

        def has_both_agents() -> bool:  # A session needs the check of its node.
            return len(server.call("GET", "/v1/health/state/passing")) == len(ROLES)

        wait_until(has_both_agents, "the registration of the agents")
        return asyncio.run(_measure({SERVER: server, CLIENT: deployment.agent}, fleet, hours))


async def _measure(agents: dict[str, PeerProcess], fleet: Inventory, hours: int) -> Outcome:
    outcome, charged = Outcome(), dict.fromkeys(ROLES, 0.0)

    def processor_seconds() -> float:
        return sum(agent.processor_seconds() for agent in agents.values())

    async def charge(title: str) -> None:
        """Adds to a phase all that the agents have used since the last one, including their idle time."""
        await asyncio.to_thread(wait_for_rest, processor_seconds, IDLE_SHARE_MAX)
        for role, agent in agents.items():
            used = agent.processor_seconds()
            outcome.seconds[role][title] += used - charged[role]
            charged[role] = used

    await charge("start")
    async with http_session() as session, asyncio.TaskGroup() as tasks:
        server, client = (AgentClient(agents[role], session, outcome.answers) for role in ROLES)
        day = Day(fleet, server, client, tasks)
        for title, phase in day.phases(hours):
            print(f"  {title}", file=sys.stderr, flush=True)
            await phase()
            await charge(title)
        outcome.peak_bytes = {role: agent.rss_bytes(peak=True) for role, agent in agents.items()}
        day.end(outcome.answers)
    return outcome
