"""Finds the agents whose DNS can read no service, for ``doctor``.

DNS has the permissions of an HTTP request without a token: those of the agent's default token, or of the anonymous one.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from pyconsul.client.http.client import Client
from pyconsul.client.http.errors import ClientError, StatusError
from pyconsul.client.http.settings import Settings
from pyconsul_cli.diagnostics import AgentProbe, Finding
from pyconsul_cli.hint_tools import lookup_client, start_of

SERVICES, NODES, METRICS = "/v1/catalog/services", "/v1/catalog/nodes", "/v1/agent/metrics"
QUERIES = "dns.domain_query"
REMEDY = (
    "At each agent that answers DNS, run pyconsul acl set-agent-token default TOKEN, with a token that has "
    "service:read and node:read, and keep it in acl.tokens.default. If nobody uses DNS, set ports { dns = -1 }."
)


def examine(
    client: Client, agents: Sequence[AgentProbe], settings_of: Callable[[AgentProbe], Settings]
) -> tuple[list[Finding], list[str]]:
    """Findings and notes. Without a sign that DNS is used it is only a note, since it is on by default.

    ``settings_of``: how an agent whose settings are known is reached with the caller's token.
    """
    serving = [agent for agent in agents if agent.setting("ACLsEnabled") and agent.setting("DNSAddrs")]
    try:
        if not serving or not _sees_services(client):
            return [], []
        blind = [agent for agent in serving if not _resolves(settings_of(agent))]
        is_used = any(agent.exposed_ports(("DNSAddrs",)) or _was_queried(settings_of(agent)) for agent in blind)
    except ClientError as error:
        return [], [f"Whether DNS can read services could not be checked: {error}"]
    if not blind:
        return [], []
    names = ", ".join(agent.name for agent in blind)
    what = f"DNS at {names} finds none of the registered services: ACLs hide them from queries without a token."
    return ([Finding(what, REMEDY)], []) if is_used else ([], [f"{what} {REMEDY}"])


def _sees_services(client: Client) -> bool:
    """The service ``consul`` does not count: every cluster has it."""
    with lookup_client(client) as lookup:
        return bool(lookup.get(SERVICES).json_object().keys() - {"consul"})


def _resolves(settings: Settings) -> bool:
    """Whether a request without a token sees a service and a node."""
    from copy import copy

    without_token = copy(settings)
    without_token.token = ""
    with Client(without_token) as client:
        try:
            return _sees_services(client) and start_of(client, NODES).strip() != b"[]"
        except StatusError as error:
            if error.code != 403:
                raise
            return False  # the default token does not exist


def _was_queried(settings: Settings) -> bool:
    """Whether the agent got a DNS query in its last interval of metrics, which lasts 10 s."""
    with Client(settings) as client, lookup_client(client) as lookup:
        samples = lookup.get(METRICS).json_object()["Samples"]
    return any(sample["Name"].endswith(QUERIES) and sample["Count"] for sample in samples)
