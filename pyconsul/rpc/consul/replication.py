"""The reads with which a secondary datacenter's leader replicates ACLs and config entries.

They are internal endpoints, so that they support blocking queries; HTTP has no paths for them. They are authorized with
the replication token.
"""

from typing import Any

from msgspec.structs import replace

from pyconsul.api.acl.as_json import serialize_policy, serialize_role
from pyconsul.api.acl.shared import AclListQuery, AclRead
from pyconsul.api.acl.tokens import token_serializer
from pyconsul.api.acl_filter import FilteredStore
from pyconsul.api.blocking import Wake, WatchHandle
from pyconsul.api.call import Call
from pyconsul.api.catalog.queries import CatalogQuery, watch_tables
from pyconsul.api.context import Api
from pyconsul.api.endpoint import BlockingRead, Route
from pyconsul.codec import json
from pyconsul.codec.duration import SECOND
from pyconsul.gossip.member import ALIVE
from pyconsul.model.config_entry import ConfigEntry
from pyconsul.model.config_fields import KINDS
from pyconsul.net.http.response import Response
from pyconsul.rpc.wire.argument import Argument
from pyconsul.server.backend import ReadMeta
from pyconsul.state.acl import POLICIES, ROLES, TOKENS
from pyconsul.state.archive.consul_versions import config_kinds_of
from pyconsul.state.config_entries import CONFIG
from pyconsul.state.store import Store

POLICIES_PATH, ROLES_PATH, TOKENS_PATH = "/replicated/policies", "/replicated/roles", "/replicated/tokens"
OF_ONE_KIND_PATH = "/replicated/tokens-of-one-kind"
ENTRIES_PATH = "/replicated/config-entries"


def _requested_ids(call: Call) -> list[str]:
    return call.query.get("ids").split()


def _policies(call: Call) -> AclListQuery:
    return AclListQuery(
        POLICIES,
        lambda acl: map(acl.policies.get, _requested_ids(call)),
        lambda acl, policy: serialize_policy(policy),
    )


def _roles(call: Call) -> AclListQuery:
    return AclListQuery(ROLES, lambda acl: map(acl.roles.get, _requested_ids(call)), serialize_role)


def _tokens(call: Call) -> AclListQuery:
    """Reads tokens by accessor ID. Expired ones are included: the secondary deletes them when the primary does."""
    return AclListQuery(TOKENS, lambda acl: map(acl.token, _requested_ids(call)), token_serializer(call))


class _ReplicatedTokens(AclListQuery):
    """A blocking query for the token list that ignores writes of policies and roles.

    A secondary datacenter replicates policies and roles separately, and the token list may be very long.
    """

    def index(self, store: Store) -> int:
        return store.acl.index(TOKENS)

    def watch(self, store: Store, wake: Wake) -> WatchHandle:
        return store.watches.table(TOKENS, wake)


def _tokens_of_one_kind(call: Call) -> AclListQuery:
    local, now_ns = "local" in call.query, int(call.api.clock.wall() * SECOND)
    return _ReplicatedTokens(
        TOKENS,
        lambda acl: acl.tokens.freeze(),
        token_serializer(call),
        lambda token: token.local is local and not token.is_expired(now_ns),
    )


class EntriesRead(CatalogQuery):
    """A blocking query for config entries that reports ACL filtering even to anonymous callers.

    Otherwise a replicating caller would conclude that the hidden entries were deleted.
    """

    __slots__ = ()

    def respond(self, store: Store, meta: ReadMeta) -> Response:
        response = super().respond(store, meta)
        if isinstance(store, FilteredStore) and store.filtered_by_acls:
            response.info = replace(response.info, filtered_by_acls=True)
        return response


def _kinds_before_1_9(api: Api) -> list[str]:
    """Returns the kinds of config entries to send to Consul before 1.9, which does not say which kinds it wants.

    Such a caller cannot decode a reply with a kind that it does not know. It does not state its version either, so the
    version is inferred from the WAN pool. The kinds of 1.7 are not a safe default: Consul 1.8 would delete its gateways
    if it got only those.
    """
    builds = [member.tags.get("build", "") for member in api.backend.agent.members(wan=True) if member.status == ALIVE]
    only_1_7 = {build[:4] for build in builds} & {"1.7.", "1.8."} == {"1.7."}
    return config_kinds_of((1, 7) if only_1_7 else (1, 8))


def _entries(call: Call) -> CatalogQuery:
    kinds = call.query.all("kind") or _kinds_before_1_9(call.api)

    def body(store: Store) -> bytes:
        return json.encode([_entry_json(entry) for kind in kinds for entry in store.config_entries.of_kind(kind)])

    return EntriesRead(call.options.mode, lambda store: store.config_entries.index, watch_tables(CONFIG), body)


def _allow_all(call: Call) -> None:
    """Admits every caller; the result is ACL-filtered."""


def _entry_json(entry: ConfigEntry) -> dict[str, Any]:
    indexes = {"CreateIndex": entry.create_index, "ModifyIndex": entry.modify_index}
    return {**entry.fields, "Kind": entry.kind, "Name": entry.name, **indexes}


def wanted_kinds(given: Argument) -> list[tuple[str, str]]:
    return [("kind", kind) for kind in given.texts("Kinds") if kind in KINDS]


ROUTES = (
    Route(POLICIES_PATH, GET=AclRead(_policies, "Policies by their IDs", "acl:read", "ids")),
    Route(ROLES_PATH, GET=AclRead(_roles, "Roles by their IDs", "acl:read", "ids")),
    Route(TOKENS_PATH, GET=AclRead(_tokens, "Tokens by their accessors", "acl:read", "ids")),
    Route(OF_ONE_KIND_PATH, GET=AclRead(_tokens_of_one_kind, "Only local or only global tokens", "acl:read", "local")),
    Route(
        ENTRIES_PATH,
        GET=BlockingRead(
            _entries, "All config entries", "mesh:read service:read intention:read", "kind", guard=_allow_all
        ),
    ),
)
