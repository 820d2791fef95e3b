"""The reads with which a Consul client agent resolves an ACL token: the token, its policies and its roles.

The caller needs nothing but the token's secret. No rate limit applies, because an agent would mistake a refusal for an
outage, and keep using the permissions that it has cached.
"""

from collections.abc import Callable, Collection
from typing import Any

from pyconsul.acl.resolver import ANONYMOUS_SECRET
from pyconsul.api.acl.as_json import serialize_policy, serialize_role, serialize_token
from pyconsul.api.acl.shared import AclQuery, AclRead
from pyconsul.api.acl.tokens import existing, expansions
from pyconsul.api.call import Call
from pyconsul.api.endpoint import Route
from pyconsul.api.forwarding import UNLIMITED
from pyconsul.api.query import ReadOptions
from pyconsul.codec.duration import SECOND
from pyconsul.errors import PermissionDeniedError
from pyconsul.model.acl import Token
from pyconsul.server.backend import ReadMode
from pyconsul.state.acl import POLICIES, ROLES, TOKENS, AclTables

TOKEN_PATH, POLICIES_PATH, ROLES_PATH = "/resolved/token/{secret}", "/resolved/policies", "/resolved/roles"


def is_resolution(options: ReadOptions) -> bool:
    """Returns whether a token read is stale and non-blocking, as it is when an agent resolves a token.

    Agents use the same RPC method for ``/v1/acl/token/self``.
    """
    return options.mode is ReadMode.STALE and not options.index


class _TokenBySecret(AclRead):
    def admit(self, call: Call, limit: str) -> None:
        if not is_resolution(call.options):
            super().admit(call, limit)


def _token_of(call: Call, acl: AclTables, secret: str) -> Token:
    return existing(acl.tokens.get(secret), int(call.api.clock.wall() * SECOND))


def _token(call: Call) -> AclQuery:
    def find(acl: AclTables) -> dict[str, Any]:
        token = _token_of(call, acl, call.argument_text)
        expanded = expansions(call, acl, token) if "expanded" in call.query else {}
        return {**serialize_token(acl, token), **expanded, "SourceDatacenter": call.api.backend.datacenter}

    return AclQuery(TOKENS, find)


def _linked(
    table: str,
    links: Callable[[AclTables, Token], Collection[str]],
    serialize: Callable[[AclTables, Any], dict[str, Any]],
) -> Callable[[Call], AclQuery]:
    """Returns a handler that reads the policies or roles of the caller's token by their IDs.

    Agents cache a missing record as deleted, for all tokens. So a request for a record that is not linked to this token
    is denied instead, which makes the agent read the token again.
    """

    def read(call: Call) -> AclQuery:
        def find(acl: AclTables) -> list[dict[str, Any]]:
            wanted = call.query.get("ids").split()
            if not set(wanted).issubset(links(acl, _token_of(call, acl, call.token or ANONYMOUS_SECRET))):
                raise PermissionDeniedError
            return [serialize(acl, record) for record in map(acl.tables[table].get, wanted) if record is not None]

        return AclQuery(table, find)

    return read


def _policy_ids(acl: AclTables, token: Token) -> list[str]:
    roles = filter(None, map(acl.roles.get, token.roles))
    return [*token.policies, *(id_ for role in roles for id_ in role.policies)]


_policies = _linked(POLICIES, _policy_ids, lambda acl, policy: serialize_policy(policy))
_roles = _linked(ROLES, lambda acl, token: token.roles, serialize_role)

ROUTES = (
    Route(TOKEN_PATH, GET=_TokenBySecret(_token, "A token by its secret", "", "expanded")),
    Route(POLICIES_PATH, GET=AclRead(_policies, "Policies of the caller's token", "", "ids", forwarding=UNLIMITED)),
    Route(ROLES_PATH, GET=AclRead(_roles, "Roles of the caller's token", "", "ids", forwarding=UNLIMITED)),
)
