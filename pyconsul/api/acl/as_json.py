"""Serializes ACL records for HTTP responses.

Tokens and roles store only the IDs of the policies and roles that they link to. The current names are added here.
"""

from collections.abc import Callable
from typing import Any

from msgspec import UNSET, Struct, UnsetType

from pyconsul.codec.field_table import FieldTable
from pyconsul.codec.fields import TEXTS, as_dict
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


def _as_dicts[R: Struct](table: FieldTable[R]) -> Callable[[R], dict[str, Any]]:
    return lambda record: as_dict(table.serialize(record))


serialize_policy = _as_dicts(POLICY)
serialize_listed_policy = _as_dicts(LISTED_POLICY)
serialize_auth_method = _as_dicts(AUTH_METHOD)
serialize_listed_auth_method = _as_dicts(LISTED_AUTH_METHOD)
serialize_binding_rule = _as_dicts(BINDING_RULE)


_IDS = {"kind": TEXTS, "omit": False}
_token_with_ids = TOKEN.view(Policies=_IDS, Roles=_IDS).serialize
_role_with_ids = ROLE.view(Policies=_IDS).serialize


def token_struct(acl: AclTables, token: Token, secret: bool = True) -> Any:
    """Serializes a token as a Struct, which is faster to build and to encode than the dict of ``serialize_token``."""
    found = _token_with_ids(token)
    if not secret:
        found.SecretID = HIDDEN
    found.Policies = _links(token.policies, acl.policies)
    found.Roles = _links(token.roles, acl.roles) if token.roles else UNSET
    return found


def serialize_token(acl: AclTables, token: Token, *, secret: bool = True) -> dict[str, Any]:
    return as_dict(token_struct(acl, token, secret))


def serialize_role(acl: AclTables, role: Role) -> dict[str, Any]:
    found = _role_with_ids(role)
    found.Policies = _links(role.policies, acl.policies)
    return as_dict(found)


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


def _links(ids: list[str], table: Table[str, Any]) -> list[dict[str, str]] | UnsetType:
    """Returns the links to these policies or roles, each with its target's current name.

    Links to deleted records are dropped. If no link remains, the result is UNSET, which omits the field.
    """
    links = []
    for id_ in ids:
        if (target := table.get(id_)) is not None:
            links.append({"ID": id_, "Name": target.name})
    return links or UNSET
