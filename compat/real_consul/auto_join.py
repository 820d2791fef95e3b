"""What Consul and pyconsul log about the same entries of ``retry_join``."""

import json
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

from tests.kit.processes import PYCONSUL, AddressBlock, AgentProcess, agent_at, wait_for

FIELDS = {"Discovered servers": "servers", "Cannot discover address": "error"}


def both_agents(consul: str, folder: Path, entries: Sequence[str]) -> list[list[str]]:
    """For Consul and for pyconsul, sorted: ``servers=…`` or ``error=…`` for each entry.

    The entries must name their endpoint, region and credentials: no guard keeps Consul from a metadata service.
    """
    with ExitStack() as stack:
        block = stack.enter_context(AddressBlock())
        agents = []
        for number, program in enumerate([(consul,), PYCONSUL], 1):
            agent = agent_at(f"a{number}", block.address(number), folder, program=program)
            agent.arguments += ["-log-json", "-retry-interval=1h", *(f"-retry-join={entry}" for entry in entries)]
            stack.callback(agent.show_log)
            stack.callback(agent.close)
            agent.start(wait=False)
            agents.append(agent)

        def results(agent: AgentProcess) -> list[str]:
            def logged() -> list[str] | None:
                lines = [json.loads(line) for line in agent.log().splitlines() if line.startswith("{")]
                found = [f"{name}={line[name]}" for line in lines if (name := FIELDS.get(line["@message"]))]
                return sorted(found) if len(found) == len(entries) else None

            return wait_for(f"{agent.name} has looked up all entries", logged)

        return [results(agent) for agent in agents]
