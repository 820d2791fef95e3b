"""Replicates many ACL tokens, each with one policy, to a new secondary datacenter; then one more token.

Each datacenter has one server. A step is an iteration of its event loop; the figures may be 2 ms too high.
"""

import argparse
import asyncio
import re
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from compat.bench.results import Results, Table
from compat.platforms.real_links.link import real_loopback
from pyconsul import Server
from pyconsul.model.acl import Policy, Token
from pyconsul.state.fsm.commands import AclSet
from pyconsul.system.clock import random_uuid
from tests.kit.processes import (
    CLOCK,
    MANAGEMENT,
    AddressBlock,
    AgentProcess,
    acl_flags,
    agent_at,
    call_api,
    cpu_seconds,
    memory_bytes,
    wait_for,
)

AT_ONCE = 1000
DEADLINE_SECONDS = 900.0
REPLICATION = f'-hcl=primary_datacenter = "dc1" acl {{ tokens {{ replication = "{MANAGEMENT}" }} }}'


async def fill(agent: AgentProcess, count: int) -> None:
    """Writes the data directory of an agent that is not running."""
    now_ns = int(CLOCK.wall() * 1e9)
    policy = Policy(random_uuid(), "app")
    async with Server(agent.data_dir, bind=agent.address, config={"node_name": agent.name}) as server:
        await asyncio.to_thread(agent.wait_for_leader)
        write = server._agent.consensus.write
        await write(AclSet(policy))
        for begin in range(0, count, AT_ONCE):
            tokens = [
                Token(random_uuid(), random_uuid(), f"job {number}", [policy.id], created_ns=now_ns)
                for number in range(begin, min(count, begin + AT_ONCE))
            ]
            await asyncio.gather(*map(write, map(AclSet, tokens)))


@contextmanager
def measured(table: Table, column: str, *agents: AgentProcess) -> Iterator[None]:
    before = [(agent, len(agent.log()), cpu_seconds(agent)) for agent in agents]
    began = CLOCK.monotonic()
    yield
    table.add("time", column, CLOCK.monotonic() - began, "s")
    for agent, offset, cpu in before:
        log = agent.log()[offset:]
        steps = re.findall(r"^step (\S+) (\S+)$", log, re.MULTILINE)
        table.add(f"{agent.name}: CPU time", column, cpu_seconds(agent) - cpu, "s")
        for at, clock in enumerate(("CPU time", "wall-clock time")):
            longest = max((float(step[at]) for step in steps), default=0.0)
            table.add(f"{agent.name}: longest step, {clock}", column, longest, "ms")
        table.add(f"{agent.name}: peak memory", column, memory_bytes(agent, "VmHWM") / 1e6, "MB")
        table.notes += [f"{agent.name}: {line}" for line in re.findall(r".*(?:was blocked|replication error).*", log)]


def wait_until_replicated(secondary: AgentProcess, index: int) -> float:
    """Waits until the tokens up to ``index`` are replicated. Returns the longest time of a forwarded read meanwhile."""
    longest = 0.0

    def is_replicated() -> bool:
        nonlocal longest
        began = CLOCK.monotonic()
        secondary.request("GET", "/v1/status/leader?dc=dc1", timeout_s=DEADLINE_SECONDS)
        longest = max(longest, CLOCK.monotonic() - began)
        return call_api(secondary, "GET", "/v1/acl/replication")["ReplicatedTokenIndex"] >= index

    wait_for("the tokens are replicated", is_replicated, DEADLINE_SECONDS)
    return longest


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--tokens", type=int, default=200_000)
    parser.add_argument("--real-link", action="store_true", help="20 Mbit/s and a round trip of 20 ms; needs root")
    parser.add_argument("--python", default=sys.executable, help="the interpreter of another build of pyconsul")


def run(arguments: argparse.Namespace, results: Results) -> None:
    table = results.table(f"{arguments.tokens:,} tokens")
    program = [arguments.python, "-P", str(Path(__file__).with_name("timed_agent.py"))]
    with TemporaryDirectory() as folder, ExitStack() as stack:
        if arguments.real_link:
            stack.enter_context(real_loopback())
        block = stack.enter_context(AddressBlock())
        flags = ["-server", "-bootstrap", REPLICATION, *acl_flags(enable_token_replication=True)]
        primary, secondary = (
            agent_at(
                name, block.address(n), Path(folder), f"-datacenter=dc{n}", *flags, program=program, token=MANAGEMENT
            )
            for n, name in enumerate(("primary", "secondary"), 1)
        )
        asyncio.run(fill(primary, arguments.tokens))
        for agent in (primary, secondary):
            stack.callback(agent.close)
            agent.start()
            agent.wait_for_leader()
        wait_for("the primary has its tokens", lambda: call_api(primary, "GET", "/v1/acl/token/self"))
        for column in ("all", "one more"):
            with measured(table, column, primary, secondary):
                index = call_api(primary, "PUT", "/v1/acl/token", {})["ModifyIndex"]
                call_api(primary, "PUT", f"/v1/agent/join/{secondary.address}?wan=1")
                longest = wait_until_replicated(secondary, index)
            table.add("longest read with `?dc=` meanwhile", column, longest, "s")
