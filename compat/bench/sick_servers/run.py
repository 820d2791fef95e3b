"""One run: a new cluster, one fault, and all probes. It is a process in new network and mount namespaces."""

import sys
import threading
import time
from collections.abc import Sequence
from contextlib import ExitStack
from datetime import datetime
from pathlib import Path

import msgspec

from compat.bench.sick_servers.cells import Result, Served
from compat.bench.sick_servers.faults import FAULTS
from compat.bench.sick_servers.hosts import Host, NotInjected, leader_of, transfer_leadership
from compat.bench.sick_servers.isolation import mount_memory, run_isolated
from compat.bench.sick_servers.probes import Probes
from pyconsul.testing.processes import wait_for
from tests.support.wan import LocalNetwork

FAULT_S = 25.0
"""A session ends after twice its TTL without a renewal."""
OBSERVE_S = 2.0
SHARE_ELSEWHERE_MAX = 0.05
"""Of the bytes that an agent gets before the fault. Each probe alone causes more."""
ATTEMPTS = 3


class Plan(msgspec.Struct):
    """``programs``: the command of pyconsul, of consul, or of both. ``servers`` and ``agents`` name them."""

    row: str
    servers: str
    agents: list[str]
    programs: dict[str, Sequence[str]]
    logs: str
    seconds: float = FAULT_S


class WrongStart(Exception):
    """An agent or the leadership has moved before the fault."""


def measure(plan: Plan) -> Result:
    """Needs root. Raises RuntimeError if no attempt reached the state in which the fault begins."""
    for _ in range(ATTEMPTS):
        done = run_isolated(__name__, plan)
        if done.returncode == 0:
            return msgspec.json.decode(done.stdout, type=Result)
        if WrongStart.__name__.encode() not in done.stderr:
            break
    raise RuntimeError(f"{plan.row} on servers of {plan.servers}:\n{done.stderr.decode()[-3000:]}")


def _run(stack: ExitStack, plan: Plan, memory: Path) -> Result:
    name, role = plan.row.split("/")
    fault, site = FAULTS[name], LocalNetwork(stack)

    def host(node: str, kind: str) -> Host:
        return Host(stack, site, node, plan.programs[kind], Path(plan.logs), memory)

    servers = [host(f"server{number}", plan.servers) for number in (1, 2, 3)]
    agents = {kind: host(f"{kind}-agent", kind) for kind in plan.agents}
    timing = {"performance": {"raft_multiplier": 1}} if plan.servers == "consul" else {}
    for server in servers:
        if fault.needs_disks:
            server.mount_disk()
        server.join(servers, server=True, bootstrap_expect=len(servers), **timing)
    for server in servers:
        server.wait_until_serving()
    wait_for("all servers vote", lambda: len(servers[0].voters()) == len(servers))

    for agent in agents.values():
        agent.join(servers)
    names = {agent.name for agent in agents.values()}
    wait_for("the agents are in the catalog", lambda: servers[0].healthy_nodes() >= names)

    # Our agent chooses the server that will be sick, so that it has seen no failure before the fault.
    sick = servers[0]
    if ours := agents.get("pyconsul"):
        sick = wait_for("the agent has a server", lambda: ours.server_in_use(servers))
    healthy = [server for server in servers if server is not sick]
    if (leader_of(servers) is sick) != (role == "leader"):
        transfer_leadership(servers, sick if role == "leader" else healthy[0])
    probes = Probes(healthy, agents)
    stack.enter_context(probes.running())
    if theirs := agents.get("consul"):
        theirs.drive_to(sick)
    _check_start(list(agents.values()), sick)
    if (leader_of(servers) is sick) != (role == "leader"):
        raise WrongStart(f"{sick.name} is no {role}")

    with ExitStack() as healing:
        probes.lag_s, began, time_of_day = 0.0, time.monotonic(), datetime.now().time().isoformat("milliseconds")
        evidence = fault.inject(healing, sick, healthy)
        threading.Event().wait(began + plan.seconds - time.monotonic())
        end, lag_s = time.monotonic(), round(probes.lag_s, 2)
        exited = [each.name for each in (*servers, *agents.values()) if not each.running]
        shown = evidence() if sick.running else f"it has exited with {sick.exit_code()}"
    listed = wait_for("sessions are listed", lambda: [healthy[0].request("GET", "/v1/session/list").json()])[0]
    sessions = {session["ID"] for session in listed}
    served = {
        kind: Served(client.cells(began, end), client.held_session not in sessions)
        for kind, client in probes.clients.items()
    }
    changes = probes.changes(began, end)
    return Result(plan.servers, plan.row, shown, served, changes, sick.name, time_of_day, lag_s, exited)


def _check_start(agents: Sequence[Host], sick: Host) -> None:
    """While all probes run, the agents must get their replies from the server that will be sick."""
    before = [agent.bytes_received() for agent in agents]
    threading.Event().wait(OBSERVE_S)
    for agent, earlier in zip(agents, before, strict=True):
        received = agent.bytes_received() - earlier
        if received[sick.address] <= (1 - SHARE_ELSEWHERE_MAX) * received.total():
            raise WrongStart(f"{agent.name} does not use only {sick.address}: {received}")


def main() -> None:
    plan = msgspec.json.decode(sys.stdin.buffer.read(), type=Plan)
    with ExitStack() as stack:
        try:
            result = _run(stack, plan, mount_memory(stack))
        except NotInjected as reason:
            result = Result(plan.servers, plan.row, str(reason))
    sys.stdout.buffer.write(msgspec.json.encode(result))


if __name__ == "__main__":
    main()
