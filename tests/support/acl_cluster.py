"""A cluster with access control: what is not allowed is refused."""

from __future__ import annotations

import json
from typing import Any

from pyconsul.testing.processes import AgentProcess

MANAGEMENT = "11111111-2222-3333-4444-555555555555"
"""The secret of a token that may do everything. The agents use it themselves, too."""

FLAGS = (
    "-log-level=trace",
    "-hcl",
    f"""acl {{
        enabled = true
        default_policy = "deny"
        tokens {{ initial_management = "{MANAGEMENT}" agent = "{MANAGEMENT}" }}
    }}""",
)


def asked(agent: AgentProcess, method: str, path: str, body: Any = None, token: str | None = None) -> Any:
    """The JSON answer to a request that must work."""
    answer = agent.request(method, path, b"" if body is None else json.dumps(body).encode(), token=token)
    assert answer.status == 200, f"{method} {path} at {agent.name}: {answer}"
    return answer.json() if answer.body else None


def new_token(agent: AgentProcess, name: str, rules: str) -> str:
    """The secret of a new token with these rules."""
    asked(agent, "PUT", "/v1/acl/policy", {"Name": name, "Rules": rules})
    return str(asked(agent, "PUT", "/v1/acl/token", {"Policies": [{"Name": name}]})["SecretID"])
