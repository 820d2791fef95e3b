"""Checks for ``doctor`` whether the ACL token that an agent uses for DNS allows too little or too much.

DNS queries have the permissions of the agent's token for DNS. Without one, they have those of an HTTP request without a
token: those of the agent's default token, or else of the anonymous token.
"""

from collections.abc import Callable, Sequence
lazy from copy import copy

from pyconsul.acl.resolver import ANONYMOUS_ID
from pyconsul.acl.rules import readable_rules
from pyconsul.client.http.client import Client
from pyconsul.client.http.errors import ClientError, StatusError
from pyconsul.client.http.settings import Settings
from pyconsul_cli.diagnostics import AgentProbe, Finding
from pyconsul_cli.hint_tools import lookup_client, start_of

SERVICES, NODES = "/v1/catalog/services", "/v1/catalog/nodes"
KINDS = ("node", "service", "query", "intention")
"""The ACL resources that a DNS token may read without a finding. Reading a service implies reading its intentions."""
DNS_TOKEN = "/v1/internal/acl/dns-token"
REMEDY = (
    "At each agent that answers DNS, run pyconsul acl set-agent-token dns TOKEN, with a token that has service:read "
    "and node:read, and keep it in acl.tokens.dns. If nobody uses DNS, set ports { dns = -1 }."
)


def examine(
    client: Client, agents: Sequence[AgentProbe], settings_of: Callable[[AgentProbe], Settings]
) -> tuple[list[Finding], list[str]]:
    """Returns findings and notes about agents whose DNS cannot see any service.

    A token that no longer exists is a finding. Services that ACLs hide are only a note, because DNS is on by
    default and may not be in use.

    ``settings_of`` returns the settings for connecting to an agent. It is called only for agents whose configuration
    is known.
    """
    serving = [agent for agent in agents if agent.setting("ACLsEnabled") and agent.setting("DNSAddrs")]
    try:
        if not serving or not _sees_services(client):
            return [], []
        results = {agent.name: _resolves(client, settings_of(agent)) for agent in serving}
    except ClientError as error:
        return [], [f"Whether DNS can read services could not be checked: {error}"]
    refused, blind = (", ".join(name for name in results if results[name] is kind) for kind in (None, False))
    finding = Finding(f"DNS at {refused} finds none of the registered services: its token is gone.", REMEDY)
    note = f"DNS at {blind} finds none of the registered services, except by prepared queries that have a token"
    return [finding] if refused else [], [f"{note}: ACLs hide them. {REMEDY}"] if blind else []


def wider_access(client: Client, without_token: Client) -> list[str]:
    """Returns the permissions of an agent's default or anonymous token that go beyond what DNS needs.

    The token's rules are read directly, because they may name any key or service, which trial requests would not find.
    Raises ClientError if a request fails.
    """
    own = without_token.request("GET", "/v1/acl/token/self")
    # 403 means that the agent has no default token.
    accessor = ANONYMOUS_ID if own.status == 403 else own.expect_ok().json_object()["AccessorID"]
    granted, _ = _permissions(client, accessor)
    return [f"{kind}:{level}" for kind, level in granted if kind not in KINDS or level != "read"]


def _permissions(client: Client, accessor: str) -> tuple[set[tuple[str, str]], bool]:
    """Returns the kinds and levels of access that a token's rules grant, and whether the default policy allows all."""
    with lookup_client(client) as lookup:
        token = lookup.get(f"/v1/acl/token/{accessor}", [("expanded", "true")]).json_object()
    rules = [rule for policy in token["ExpandedPolicies"] or () for rule in readable_rules(policy["Rules"])]
    granted = {(rule.kind, rule.level) for rule in rules if rule.level != "deny"}
    for holder in (token, *(token["ExpandedRoles"] or ())):
        granted |= {(kind, "write") for kind in ("service", "node") if holder.get(f"{kind.title()}Identities")}
    return granted, token.get("AgentACLDefaultPolicy") == "allow"


def _sees_services(client: Client) -> bool:
    """Returns whether the client can see any service other than ``consul``, which every cluster has."""
    with lookup_client(client) as lookup:
        return bool(lookup.get(SERVICES).json_object().keys() - {"consul"})


def _resolves(client: Client, settings: Settings) -> bool | None:
    """Returns whether an agent's DNS may read a service and a node, or None if its token does not exist."""
    with Client(settings) as agent:
        response = agent.request("GET", DNS_TOKEN)
    if response.status == 403 and _resolves_without_token(settings):
        return True
    own = None if response.status == 404 else response.expect_ok().json()  # Consul's agents lack the endpoint.
    if own is None:
        return _resolves_without_token(settings)
    if not own["AccessorID"]:
        return None
    granted, allows_all = _permissions(client, own["AccessorID"])
    return allows_all or {"service", "node"} <= {kind for kind, _ in granted}


def _resolves_without_token(settings: Settings) -> bool | None:
    """Returns whether requests without a token see a service and a node.

    Returns None if the agent responds with 403, which means that its default token does not exist in the cluster.
    """
    without_token = copy(settings)
    without_token.token = ""
    with Client(without_token) as client:
        try:
            return _sees_services(client) and start_of(client, NODES).strip() != b"[]"
        except StatusError as error:
            if error.code != 403:
                raise
            return None
