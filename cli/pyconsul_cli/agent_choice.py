"""Chooses the agent for a command that concerns the whole cluster, among those of ``PYCONSUL_ADDRESSES``.

The choice is made once, before the command's first request, so that no write is ever repeated at a second agent.
"""

lazy from collections.abc import Sequence

from pyconsul.client.http.client import Client
from pyconsul.client.http.errors import ClientError
lazy from pyconsul.client.http.settings import Settings

CLUSTER_COMMANDS = (
    "acl auth-method", "acl binding-rule", "acl bootstrap", "acl policy", "acl role", "acl templated-policy",
    "acl token", "catalog", "config", "connect", "doctor", "event", "force-leave", "health", "intention", "keyring",
    "kv", "lock", "login", "logout", "members", "operator", "snapshot restore", "snapshot save", "top",
)  # fmt: skip
"""The commands and groups that any agent can serve. Others, such as ``leave``, must reach only the named one."""
PROBE_SECONDS = 2.0


def concerns_cluster(command: str) -> bool:
    return any(f"{command} ".startswith(f"{each} ") for each in CLUSTER_COMMANDS)


def working_agent(agents: Sequence[Settings]) -> int:
    """Returns the position of the first agent that knows a leader, or else of the first that answers, or else 0."""
    answering = []
    for position, settings in enumerate(agents):
        with Client(settings) as client:
            client.timeout_s = PROBE_SECONDS
            try:
                response = client.request("GET", "/v1/status/leader")
            except ClientError:
                continue
        if response.status == 200 and response.body.strip() != b'""':
            return position
        answering.append(position)
    return answering[0] if answering else 0
