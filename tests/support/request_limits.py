"""Changes ``limits.request_limits`` of a running agent, also of Consul, and reads its metric."""

import json
import re
from collections import Counter
from pathlib import Path

from tests.kit.processes import AgentProcess, call_api

FILE = "request-limits.json"


def limit_flags(folder: Path) -> list[str]:
    """For the agents in this folder. They begin without limits."""
    (folder / FILE).write_text("{}")
    return [f"-config-file={folder / FILE}", '-hcl=telemetry { prometheus_retention_time = "1h" }']


def enforce(*agents: AgentProcess, **rates: float) -> None:
    for agent in agents:
        (agent.folder / FILE).write_text(json.dumps({"limits": {"request_limits": {"mode": "enforcing", **rates}}}))
        call_api(agent, "PUT", "/v1/agent/reload")


def refusals(agent: AgentProcess) -> Counter[tuple[str, str]]:
    """By limit and operation."""
    page = agent.request("GET", "/v1/agent/metrics?format=prometheus").body.decode()
    found: Counter[tuple[str, str]] = Counter()
    for text, count in re.findall(r"(?m)^consul_rpc_rate_limit_exceeded{(.*)} (\d+)", page):
        labels = dict(re.findall(r'(\w+)="([^"]*)"', text))
        assert labels["mode"] == "enforcing"
        found[labels["limit_type"], labels["op"]] = int(count)
    return found
