"""Lists intentions for Consul before 1.9, whose secondary datacenters replicate them by their IDs and hashes.

An RPC reply can be adapted to its caller, but no snapshot suits all versions: Consul 1.8 crashes on
``service-intentions``, and pyconsul 0.2.0 ignores legacy records. A restore converts legacy intentions and tokens
before they enter the log, so that servers of all versions apply the same rows (state/archive/).
"""

import hashlib
from typing import Any

from pyconsul.api.call import Call
from pyconsul.api.catalog.queries import CatalogQuery
from pyconsul.api.endpoint import BlockingRead, Route
from pyconsul.api.mesh.intention_match import Intention, all_intentions, by_precedence
from pyconsul.api.mesh.intentions import SELECTABLE, intention_fields, intentions_query, legacy_id
from pyconsul.codec import json
from pyconsul.codec.filters import Filters
from pyconsul.rpc.consul import shapes
from pyconsul.rpc.wire.argument import Argument
from pyconsul.state.store import Store

PATH = "/replicated/legacy-intentions"


def is_caller(argument: Argument) -> bool:
    """Returns whether an ``Intention.List`` call comes from Consul before 1.9.

    Later versions send an argument of another type, which has no ``NodeMetaFilters``.
    """
    return "NodeMetaFilters" in argument.fields


def _serialized(rule: Intention) -> dict[str, Any]:
    """Serializes an intention for Consul before 1.9.

    An L7 intention becomes a deny, because those versions cannot inspect requests.
    """
    entry, source = rule
    fields = intention_fields(rule) | {"ID": legacy_id(entry.name, source), "Action": source.get("Action", "deny")}
    fields.pop("Permissions", None)
    return fields


def _intentions(call: Call) -> CatalogQuery:
    def body(store: Store) -> list[dict[str, Any]]:
        # Only one intention is sent for names that differ only in case, because a secondary datacenter stops
        # replicating when it gets two. A deny wins over an allow.
        found: dict[tuple[str, str], dict[str, Any]] = {}
        for each in map(_serialized, by_precedence(all_intentions(store))):
            pair = each["SourceName"].lower(), each["DestinationName"].lower()
            if pair not in found or found[pair]["Action"] == "allow":
                found[pair] = each
        return list(call.apply_filter(found.values()))

    return intentions_query(call, body)


def with_hash(intention: dict[str, Any]) -> Any:
    """Converts an intention from JSON to its RPC form, and adds the content hash that replication compares."""
    content = {name: value for name, value in intention.items() if name not in ("CreateIndex", "ModifyIndex")}
    return shapes.INTENTION(intention) | {"Hash": hashlib.sha256(json.encode(content)).digest()}


ROUTE = Route(PATH, GET=BlockingRead(_intentions, "Intentions with IDs", "intention:read", filters=Filters(SELECTABLE)))
