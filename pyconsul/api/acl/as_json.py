"""Serializes ACL records for HTTP responses.

Tokens and roles store only the IDs of the policies and roles that they link to. The current names are added here.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from pyconsul.codec.field_table import FieldTable, R
from pyconsul.codec.fields import as_dict
from pyconsul.config.sections import AclConfig
from pyconsul.model.acl import (
    AUTH_METHOD,
    BINDING_RULE,
    LISTED_AUTH_METHOD,
    LISTED_POLICY,
    POLICY,
    ROLE,
    TOKEN,
    Role,
    Token,
)
from pyconsul.state.acl import AclTables
from pyconsul.state.table import Table

HIDDEN = "<hidden>"
"""The placeholder that replaces a token's secret for callers without ``acl:write``."""


def _as_dicts(table: FieldTable[R]) -> Callable[[R], dict[str, Any]]:
    return lambda record: as_dict(table.serialize(record))


serialize_policy = _as_dicts(POLICY)
serialize_listed_policy = _as_dicts(LISTED_POLICY)
serialize_auth_method = _as_dicts(AUTH_METHOD)
serialize_listed_auth_method = _as_dicts(LISTED_AUTH_METHOD)
serialize_binding_rule = _as_dicts(BINDING_RULE)


def serialize_token(acl: AclTables, token: Token, *, secret: bool = True) -> dict[str, Any]:
    found = as_dict(TOKEN.serialize(token))
    if not secret:
        found["SecretID"] = HIDDEN
    _name_links(found, "Policies", acl.policies)
    _name_links(found, "Roles", acl.roles)
    return found


def serialize_role(acl: AclTables, role: Role) -> dict[str, Any]:
    found = as_dict(ROLE.serialize(role))
    _name_links(found, "Policies", acl.policies)
    return found


def serialize_expanded(acl: AclTables, token: Token, config: AclConfig) -> dict[str, Any]:
    """Returns the fields that ``?expanded`` adds to a token: its policies and roles, and the agent's ACL defaults."""
    return {
        "ExpandedPolicies": [serialize_policy(policy) for policy in acl.policies_of(token)],
        "ExpandedRoles": [serialize_role(acl, role) for role in map(acl.roles.get, token.roles) if role is not None],
        "NamespaceDefaultPolicyIDs": None,
        "NamespaceDefaultRoleIDs": None,
        "AgentACLDefaultPolicy": config.policy_in_force,
        "AgentACLDownPolicy": config.down_policy,
    }


def _name_links(holder: dict[str, Any], field: str, table: Table[str, Any]) -> None:
    """Adds the current name of the policy or role to each link in ``holder[field]``.

    Links to deleted records are dropped. If no link remains, the field is removed.
    """
    targets = (table.get(link["ID"]) for link in holder.get(field, ()))
    holder[field] = [{"ID": target.id, "Name": target.name} for target in targets if target is not None]
    if not holder[field]:
        del holder[field]
