"""Records of access control as JSON shows them. Links carry the present names of what they lead to."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from pyconsul.acl.hashes import policy_hash, role_hash, token_hash
from pyconsul.codec.duration import format_duration
from pyconsul.codec.times import format_time
from pyconsul.config.sections import AclConfig
from pyconsul.model.acl import AclRecord, AuthMethod, BindingRule, Policy, Role, Token
from pyconsul.state.acl import AclTables
from pyconsul.state.table import Table

HIDDEN = "<hidden>"
"""In place of the secret, for those who may only read."""


def show_token(acl: AclTables, token: Token, *, secret: bool = True) -> dict[str, Any]:
    shown: dict[str, Any] = {
        "AccessorID": token.accessor,
        "SecretID": token.secret if secret else HIDDEN,
        "Description": token.description,
        **_links("Policies", acl.policies, token.policies),
        **_links("Roles", acl.roles, token.roles),
        **_identities(token),
        "Local": token.local,
    }
    if token.auth_method:
        shown["AuthMethod"] = token.auth_method
    if token.expires_ns:
        shown["ExpirationTime"] = format_time(token.expires_ns)
    return {**shown, "CreateTime": format_time(token.created_ns), "Hash": token_hash(token), **_indexes(token)}


def show_expanded(acl: AclTables, token: Token, config: AclConfig) -> dict[str, Any]:
    """What it adds to a token when everything that gives it rights is to be seen."""
    return {
        "ExpandedPolicies": [show_policy(policy) for policy in acl.policies_of(token)],
        "ExpandedRoles": [show_role(acl, role) for role in map(acl.roles.get, token.roles) if role is not None],
        "NamespaceDefaultPolicyIDs": None,
        "NamespaceDefaultRoleIDs": None,
        "AgentACLDefaultPolicy": config.policy_in_force,
        "AgentACLDownPolicy": config.down_policy,
    }


def show_policy(policy: Policy) -> dict[str, Any]:
    shown: dict[str, Any] = {
        "ID": policy.id,
        "Name": policy.name,
        "Description": policy.description,
        "Rules": policy.text,
    }
    if policy.datacenters:
        shown["Datacenters"] = policy.datacenters
    return {**shown, "Hash": policy_hash(policy), **_indexes(policy)}


def show_listed_policy(policy: Policy) -> dict[str, Any]:
    """Without its rules, which may be long."""
    return {
        "ID": policy.id,
        "Name": policy.name,
        "Description": policy.description,
        "Datacenters": policy.datacenters or None,
        "Hash": policy_hash(policy),
        **_indexes(policy),
    }


def show_role(acl: AclTables, role: Role) -> dict[str, Any]:
    return {
        "ID": role.id,
        "Name": role.name,
        "Description": role.description,
        **_links("Policies", acl.policies, role.policies),
        **_identities(role),
        "Hash": role_hash(role),
        **_indexes(role),
    }


def show_method(method: AuthMethod) -> dict[str, Any]:
    """Its configuration is what Consul shows to readers, too."""
    shown = show_listed_method(method)
    indexes = {name: shown.pop(name) for name in ("CreateIndex", "ModifyIndex")}
    return {**shown, "Config": method.config or None, **indexes}


def show_listed_method(method: AuthMethod) -> dict[str, Any]:
    shown: dict[str, Any] = {"Name": method.name, "Type": method.kind}
    if method.display_name:
        shown["DisplayName"] = method.display_name
    shown["Description"] = method.description
    if method.ttl_ns:
        shown["MaxTokenTTL"] = format_duration(method.ttl_ns)
    if method.locality:
        shown["TokenLocality"] = method.locality
    return {**shown, **_indexes(method)}


def show_rule(rule: BindingRule) -> dict[str, Any]:
    return {
        "ID": rule.id,
        "Description": rule.description,
        "AuthMethod": rule.auth_method,
        "Selector": rule.selector,
        "BindType": rule.bind_type,
        "BindName": rule.bind_name,
        **_indexes(rule),
    }


def _links(name: str, table: Table[str, Any], ids: Iterable[str]) -> dict[str, Any]:
    """Left out when there are none."""
    found = [{"ID": record.id, "Name": record.name} for record in map(table.get, ids) if record is not None]
    return {name: found} if found else {}


def _identities(holder: Token | Role) -> dict[str, Any]:
    shown: dict[str, Any] = {}
    if holder.services:
        shown["ServiceIdentities"] = [
            {"ServiceName": service.name, **({"Datacenters": service.datacenters} if service.datacenters else {})}
            for service in holder.services
        ]
    if holder.nodes:
        shown["NodeIdentities"] = [{"NodeName": node.name, "Datacenter": node.datacenter} for node in holder.nodes]
    return shown


def _indexes(record: AclRecord) -> dict[str, int]:
    return {"CreateIndex": record.create_index, "ModifyIndex": record.modify_index}
