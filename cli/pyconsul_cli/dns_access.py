"""Finds the agents whose DNS can read no service, and those whose DNS has just what it needs, for ``doctor``.

DNS has the permissions of an HTTP request without a token: those of the agent's default token, or of the anonymous one.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from pyconsul.acl.resolver import ANONYMOUS_ID
from pyconsul.acl.rules import readable_rules
from pyconsul.client.http.client import Client
from pyconsul.client.http.errors import ClientError, StatusError
from pyconsul.client.http.settings import Settings
from pyconsul_cli.diagnostics import AgentProbe, Finding
from pyconsul_cli.hint_tools import lookup_client, start_of

SERVICES, NODES = "/v1/catalog/services", "/v1/catalog/nodes"
KINDS = ("node", "service", "query", "intention")
"""What a token for DNS may read. Reading intentions follows from reading their service."""
REMEDY = (
    "At each agent that answers DNS, run pyconsul acl set-agent-token default TOKEN, with a token that has "
    "service:read and node:read, and keep it in acl.tokens.default. If nobody uses DNS, set ports { dns = -1 }."
)


def examine(
    client: Client, agents: Sequence[AgentProbe], settings_of: Callable[[AgentProbe], Settings]
) -> tuple[list[Finding], list[str]]:
    """Findings and notes. Hidden services are a note: DNS is on by default, and nothing tells whether programs need it.

    ``settings_of``: how an agent whose settings are known is reached with the caller's token.
    """
    serving = [agent for agent in agents if agent.setting("ACLsEnabled") and agent.setting("DNSAddrs")]
    try:
        if not serving or not _sees_services(client):
            return [], []
        results = {agent.name: _resolves(settings_of(agent)) for agent in serving}
    except ClientError as error:
        return [], [f"Whether DNS can read services could not be checked: {error}"]
    refused, blind = (", ".join(name for name in results if results[name] is kind) for kind in (None, False))
    finding = Finding(f"DNS at {refused} finds none of the registered services: its default token is gone.", REMEDY)
    note = f"DNS at {blind} finds none of the registered services, except by prepared queries that have a token"
    return [finding] if refused else [], [f"{note}: ACLs hide them. {REMEDY}"] if blind else []


def wider_access(client: Client, without_token: Client) -> list[str]:
    """What the token that an agent uses for requests without one allows, beyond the needs of DNS. Raises ClientError.

    This reads its rules: they may name any key or service, which no probe would find.
    """
    own = without_token.request("GET", "/v1/acl/token/self")
    accessor = ANONYMOUS_ID if own.status == 403 else own.expect_ok().json_object()["AccessorID"]  # 403: it has none
    with lookup_client(client) as lookup:
        token = lookup.get(f"/v1/acl/token/{accessor}", [("expanded", "true")]).json_object()
    rules = [rule for policy in token["ExpandedPolicies"] or () for rule in readable_rules(policy["Rules"])]
    granted = {(rule.kind, rule.level) for rule in rules if rule.level != "deny"}
    for holder in (token, *(token["ExpandedRoles"] or ())):
        granted |= {(kind, "write") for kind in ("service", "node") if holder.get(f"{kind.title()}Identities")}
    return [f"{kind}:{level}" for kind, level in granted if kind not in KINDS or level != "read"]


def _sees_services(client: Client) -> bool:
    """The service ``consul`` does not count: every cluster has it."""
    with lookup_client(client) as lookup:
        return bool(lookup.get(SERVICES).json_object().keys() - {"consul"})


def _resolves(settings: Settings) -> bool | None:
    """Whether a request without a token sees a service and a node. None: the default token does not exist."""
    from copy import copy

    without_token = copy(settings)
    without_token.token = ""
    with Client(without_token) as client:
        try:
            return _sees_services(client) and start_of(client, NODES).strip() != b"[]"
        except StatusError as error:
            if error.code != 403:
                raise
            return None
