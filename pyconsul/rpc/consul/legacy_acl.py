"""Serves ``ACL.GetPolicy``, the method that resolves tokens in Consul's legacy ACL system.

Consul before 1.11 uses it after starting, until it has seen that all servers have the current ACL system. That may take
half a minute, and if the method failed, Consul would apply its ACL down policy meanwhile.
"""

from typing import Any

from pyconsul.acl.authorizer import MANAGE_ALL, Authorizer
from pyconsul.acl.legacy_rules import LEGACY_UNNAMED
from pyconsul.api.context import Api
from pyconsul.codec.duration import SECOND
from pyconsul.errors import CallerError
from pyconsul.rpc.wire.argument import Argument
from pyconsul.server.backend import resolve_token
from pyconsul.system.time_slices import in_steps

_LISTS = {
    "agent": ("Agents", "Node"),
    "event": ("Events", "Event"),
    "key": ("Keys", "Prefix"),
    "node": ("Nodes", "Name"),
    "query": ("PreparedQueries", "Prefix"),
    "service": ("Services", "Name"),
    "session": ("Sessions", "Node"),
}
"""For each kind of rule: the legacy policy's field that lists such rules, and a rule's field for the resource name."""


async def get_policy(api: Api, argument: Argument) -> Any:
    """Returns a token's permissions as a legacy ACL policy. The caller needs nothing but the token's secret."""
    if api.resolver is None:
        raise CallerError("ACL support disabled", 401)
    authorizer = (await resolve_token(api.resolver, argument.text("ACL"))).authorizer
    reply = {"KnownLeader": True, "TTL": int(api.config.acl.token_ttl_seconds * SECOND)}
    if authorizer is MANAGE_ALL:
        return {**reply, "Parent": "manage"}
    return {**reply, "Parent": "allow" if authorizer.allows_by_default else "deny", "Policy": await _policy(authorizer)}


async def _policy(authorizer: Authorizer) -> dict[str, Any]:
    """Converts an authorizer's rules to a legacy ACL policy.

    Legacy ACLs treat every name as a prefix. So a rule for one exact name is converted in such a way that it may
    restrict access, but never grants more.
    """
    by_prefix = Authorizer((rule for rule in authorizer.rules if rule.prefix), default=authorizer.allows_by_default)

    def level(kind: str, name: str, *judges: Authorizer) -> str:
        levels = ("write", "list", "read") if kind == "key" else ("write", "read")
        granted = (each for each in levels if all(judge.as_written(f"{kind}:{each}", name) for judge in judges))
        return next(granted, "deny")

    policy: dict[str, Any] = {kind.title(): level(kind, "", authorizer) for kind in LEGACY_UNNAMED}
    named = dict.fromkeys((rule.kind, rule.name) for rule in authorizer.rules if rule.kind in _LISTS)
    async for kind, name in in_steps(named):
        rules, name_field = _LISTS[kind]
        rule = {name_field: name, "Policy": level(kind, name, authorizer, by_prefix)}
        if kind == "service":
            rule["Intentions"] = level("intention", name, authorizer, by_prefix)
        policy.setdefault(rules, []).append(rule)
    return policy
