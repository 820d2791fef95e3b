"""The record types and index names in Consul's snapshot archives, and the store's own names for those indexes."""

from typing import Any

REGISTRATION, KEY, SESSION, LEGACY_ACL, TOMBSTONE, COORDINATES, PREPARED_QUERY, AUTOPILOT = (
    0, 2, 3, 4, 5, 6, 7, 9
)  # fmt: skip
INDEX, TOKEN, POLICY, CONFIG_ENTRY, ROLE, BINDING_RULE, AUTH_METHOD, CHUNKS, METADATA = (
    16, 17, 19, 22, 23, 25, 27, 29, 31
)  # fmt: skip
"""The type numbers of Consul's snapshot records.

The records that Consul stores for proxies have other numbers, and are preserved without being interpreted.
"""
LEGACY_BOOTSTRAP, LEGACY_INTENTION = 10, 12
CA_ROOT, CA_PROVIDER_STATE, CA_CONFIG = CA_TYPES = 13, 14, 15

_TYPE_NAMES = {
    REGISTRATION: "Register", KEY: "KVS", SESSION: "Session", LEGACY_ACL: "ACL", TOMBSTONE: "Tombstone",
    COORDINATES: "CoordinateBatchUpdate", PREPARED_QUERY: "PreparedQuery", AUTOPILOT: "Autopilot",
    LEGACY_BOOTSTRAP: "ACLBootstrap", LEGACY_INTENTION: "Intention", CA_ROOT: "ConnectCA",
    CA_PROVIDER_STATE: "ConnectCAProviderState", CA_CONFIG: "ConnectCAConfig",
    INDEX: "Index", TOKEN: "ACLToken", POLICY: "ACLPolicy",
    CONFIG_ENTRY: "ConfigEntry", ROLE: "ACLRole", BINDING_RULE: "ACLBindingRule", AUTH_METHOD: "ACLAuthMethod",
    CHUNKS: "ChunkingState", 30: "FederationState", METADATA: "SystemMetadata",
    32: "ServiceVirtualIP", 33: "FreeVirtualIP", 34: "KindServiceName", 35: "Peering", 38: "PeeringTrustBundle",
    40: "PeeringSecret", 42: "Resource",
}  # fmt: skip


def name_of(kind: int) -> str:
    """Returns the name of a snapshot record type, as Consul prints it."""
    return _TYPE_NAMES.get(kind, f"Unknown{kind}")


TIME_LEFT = "TimeLeft"
"""The field with the milliseconds that a key with a TTL has left.

Such a key is stored as a tombstone with further fields. Consul ignores those, and sees a deleted key. As a record of
the type ``KEY``, it would stay there for ever.
"""


def time_left_ms(kind: int, record: Any) -> Any:
    """Returns the field ``TIME_LEFT`` of a decoded record, or None unless the record is a key with a TTL."""
    return record.get(TIME_LEFT.encode()) if kind == TOMBSTONE else None


KEY_INDEXES = ("kvs", "tombstones")
"""Consul's names for the indexes of the last KV write and the last KV delete.

The store has a single index for both, which it keeps outside of the index table.
"""

_SERVICE, _SERVICE_HERE = "service.", "service/"
CONNECT = "connect/"
"""The prefix of the index table's entries for a service's Connect instances.

Consul's archives have no such entries, so they are rebuilt when an archive is read.
"""
_WITHOUT_PEER = "peer.~:"
"""The prefix by which Consul tells the indexes of its own catalog from those of peered clusters."""
_NAMES = {
    "services lost": "service_last_extinction",
    "nodes lost": "node_last_extinction",
    "config": "config-entries",
}
_NAMES_HERE = {theirs: ours for ours, theirs in _NAMES.items()}


def index_name(name: str) -> str:
    """Translates the name of an entry in the store's ``IndexTable`` to Consul's name for it."""
    if name.startswith(_SERVICE_HERE):
        return _SERVICE + name.removeprefix(_SERVICE_HERE)
    return _NAMES.get(name, name)


def mark_name(name: str) -> str:
    """Translates Consul's name of an index to the store's. Returns "" for an index that Consul rebuilds by itself."""
    if name.startswith(_WITHOUT_PEER):
        name = name.removeprefix(_WITHOUT_PEER)
        return mark_name(name) if name.startswith(_SERVICE) else ""
    if name.startswith(_SERVICE):
        return _SERVICE_HERE + name.removeprefix(_SERVICE)
    return _NAMES_HERE.get(name, name)
