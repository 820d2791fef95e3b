"""What HTTP shows of the results of calls: the same as of this datacenter's own records."""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Callable
from typing import Any

from pyconsul.api.catalog import as_json
from pyconsul.api.catalog.as_json import show_instance, show_node
from pyconsul.api.keys.sessions import show_session
from pyconsul.api.keys.txn import show_check, show_service
from pyconsul.api.mesh.config_kinds import shown as show_entry
from pyconsul.codec.duration import format_duration
from pyconsul.codec.json import encode
from pyconsul.codec.times import format_time, unpack_time
from pyconsul.codec.utf8 import valid_text
from pyconsul.model.catalog import Check, Health, Instance, Node, Service
from pyconsul.model.kv import KVEntry
from pyconsul.model.kv_json import shown_kv
from pyconsul.rpc.wire.calls import as_bytes, unpack_all
from pyconsul.state.archive.catalog_records import check_from, node_from, service_from, session_from
from pyconsul.state.archive.config_entry_records import config_entry_from
from pyconsul.state.archive.state_reader import Fields
from pyconsul.system.tasks import in_steps

Form = Callable[[Any], Any]
"""Makes of a value what JSON shows."""


def readable(value: Any) -> Any:
    """The value with texts that JSON can have, and with maps in which what is missing is empty."""
    if isinstance(value, str):
        return valid_text(value)
    if isinstance(value, dict):
        return Fields((readable(name), readable(item)) for name, item in value.items())
    return [readable(item) for item in value] if isinstance(value, list) else value


def over_wan(value: Any) -> Any:
    """The same with the addresses by which other datacenters reach nodes and services, wherever they stand."""
    if isinstance(value, list):
        return [over_wan(item) for item in value]
    if not isinstance(value, dict):
        return value
    found = {name: over_wan(item) for name, item in value.items()}
    for prefix in ("", "Service"):
        tagged = value.get(f"{prefix}TaggedAddresses")
        if tagged:
            _translate(found, tagged, f"{prefix}Address", f"{prefix}Port")
    return found


async def all_over_wan(result: Any) -> Any:
    """The same for the result of a call. Lists in it may be long."""
    if not isinstance(result, dict):
        return over_wan(result)
    return {
        name: [over_wan(item) async for item in in_steps(value)] if isinstance(value, list) else over_wan(value)
        for name, value in result.items()
    }


def _translate(found: dict[str, Any], tagged: dict[str, Any], address: str, port: str) -> None:
    """Those of a family win over others, as in Consul. A service has a port with each."""
    names = ("wan_ipv6", "lan_ipv6", "wan_ipv4", "lan_ipv4", "wan")
    chosen = next((tagged[name] for name in names if tagged.get(name)), None)
    if isinstance(chosen, dict):
        found[address] = chosen.get("Address") or found.get(address)
        found[port] = (tagged.get("wan") or {}).get("Port") or found.get(port)
    elif chosen:
        found[address] = chosen


def complete(value: Any) -> Any:
    """The value with maps in which what is missing is empty."""
    if isinstance(value, dict):
        return Fields((name, complete(item)) for name, item in value.items())
    return [complete(item) for item in value] if isinstance(value, list) else value


# Fields as they are


def as_it_is(value: Any) -> Any:
    return readable(value)


def data(value: str | None) -> str | None:
    return None if value is None else b64encode(as_bytes(value)).decode()


def time(value: str | None) -> str | None:
    """None for a time that is not there."""
    since_1970 = unpack_time(as_bytes(value)) if value else 0
    return format_time(since_1970) if since_1970 else None


def any_time(value: str | None) -> str:
    """Go's zero for a time that is not there."""
    return time(value) or "0001-01-01T00:00:00Z"


def whole_second(value: str | None) -> str:
    return f"{any_time(value)[:19]}Z"


def duration(value: Any) -> Any:
    return format_duration(value) if isinstance(value, int) else value


def form(names: str, **kinds: Form) -> Form:
    """Objects with these fields, in this order. Those with ``?`` are left out while they are empty."""
    fields = [(name.rstrip("?"), name.endswith("?")) for name in names.split()]

    def shown(value: Any) -> Any:
        if value is None:
            return None
        found = {}
        for name, optional in fields:
            if name in value:
                item = kinds.get(name, as_it_is)(value[name])
                if item or not optional:
                    found[name] = item
        return found

    return shown


def each(row: Form) -> Form:
    return lambda value: None if value is None else [row(item) for item in value]


# The catalog


def _node(value: Any) -> Node:
    return node_from(Fields({**value, "NodeMeta": value["Meta"]}))


def _service(value: Any, node: str = "") -> Service:
    return service_from(value, node)


def node(value: Any) -> Any:
    return show_node(_node(readable(value)))


def service(value: Any) -> Any:
    return as_json.show_service(_service(readable(value)))


def check(value: Any) -> Any:
    return as_json.show_check(_check(readable(value)))


def service_as_stored(value: Any) -> Any:
    """A service whose tags are null if they were not given."""
    return show_service(_service(readable(value)))


def check_as_stored(value: Any) -> Any:
    return show_check(_check(readable(value)))


def _check(value: Any) -> Check:
    definition = {name: item for name, item in (value["Definition"] or {}).items() if item}
    return check_from(Fields({**value, "Definition": definition}))


def health(value: Any) -> Health:
    """A node, a service and the checks of both."""
    found = readable(value)
    node = _node(found["Node"])
    return Health(node, _service(found["Service"], node.node), [_check(item) for item in found["Checks"] or ()])


_OF_NODE = ("ID", "Node", "Address", "Datacenter", "TaggedAddresses", "NodeMeta")


def instance(value: Any) -> Any:
    """A service with its node, in one object."""
    found = readable(value)
    node = node_from(Fields({name: found[name] for name in _OF_NODE}))
    of_service = {name.removeprefix("Service"): item for name, item in found.items() if name not in _OF_NODE}
    return show_instance(Instance(node, _service(Fields({**of_service, "Service": found["ServiceName"]}), node.node)))


def found_instance(value: Any) -> Any:
    """An instance as prepared queries show it."""
    found = health(value)
    checks = [show_check(each) for each in found.checks]
    return {"Node": show_node(found.node), "Service": show_service(found.service), "Checks": checks or None}


def session(value: Any) -> Any:
    return show_session(session_from(readable(value)))


def entry(value: Any) -> KVEntry:
    return KVEntry(
        key=as_bytes(value["Key"]),
        value=as_bytes(value.get("Value") or ""),
        flags=value.get("Flags", 0),
        session=value.get("Session") or "",
        lock_index=value.get("LockIndex", 0),
        create_index=value.get("CreateIndex", 0),
        modify_index=value.get("ModifyIndex", 0),
    )


def one_entry(value: Any) -> bytes:
    return encode(shown_kv(entry(value)))


_COUNTS = each(form("Name? Total Passing Warning Critical"))
OVERVIEW = form("Nodes Services Checks", Nodes=_COUNTS, Services=_COUNTS, Checks=_COUNTS)
COORDINATE = form("Node Segment Coord")

# Access control

_INDEXES = "CreateIndex ModifyIndex"
_SERVICES = each(form("ServiceName Datacenters?"))
_GIVEN = "Policies? Roles? ServiceIdentities? NodeIdentities?"
TOKEN = form(
    f"AccessorID SecretID Description {_GIVEN} Local AuthMethod? ExpirationTime? CreateTime Hash {_INDEXES}",
    ServiceIdentities=_SERVICES, ExpirationTime=time, CreateTime=any_time, Hash=data,
)  # fmt: skip
POLICY = form(f"ID Name Description Rules Datacenters? Hash {_INDEXES}", Hash=data)
LISTED_POLICY = form(f"ID Name Description Datacenters Hash {_INDEXES}", Hash=data)
ROLE = form(
    f"ID Name Description Policies? ServiceIdentities? NodeIdentities? Hash {_INDEXES}",
    ServiceIdentities=_SERVICES, Hash=data,
)  # fmt: skip
_METHOD = "Name Type DisplayName? Description MaxTokenTTL? TokenLocality?"


def _ttl(value: Any) -> Any:
    return duration(value) if value else None


AUTH_METHOD = form(f"{_METHOD} Config {_INDEXES}", MaxTokenTTL=_ttl)
LISTED_METHOD = form(f"{_METHOD} {_INDEXES}", MaxTokenTTL=_ttl)
BINDING_RULE = form(f"ID Description AuthMethod Selector BindType BindName {_INDEXES}")
REPLICATION = form(
    "Enabled Running SourceDatacenter ReplicationType ReplicatedIndex ReplicatedRoleIndex ReplicatedTokenIndex "
    "LastSuccess LastError LastErrorMessage",
    LastSuccess=any_time, LastError=any_time,
)  # fmt: skip
_EXPANDED = form(
    "ExpandedPolicies ExpandedRoles NamespaceDefaultPolicyIDs NamespaceDefaultRoleIDs AgentACLDefaultPolicy "
    "AgentACLDownPolicy ResolvedByAgent",
    ExpandedPolicies=each(POLICY), ExpandedRoles=each(ROLE),
)  # fmt: skip


def only_token(value: Any) -> Any:
    return TOKEN(value["Token"])


def expanded_token(value: Any) -> Any:
    return {**TOKEN(value["Token"]), **_EXPANDED(value)}


# Services of the mesh

ROOT = form(
    "ID Name SerialNumber SigningKeyID ExternalTrustDomain NotBefore NotAfter RootCert IntermediateCerts Active "
    f"PrivateKeyType PrivateKeyBits {_INDEXES}",
    NotBefore=any_time, NotAfter=any_time,
)  # fmt: skip
ROOTS = form("ActiveRootID TrustDomain Roots", Roots=each(ROOT))
AUTHORITY = form(f"Provider Config State ForceWithoutCrossSigning {_INDEXES}")
BEHIND_GATEWAY = form(
    "Gateway Service GatewayKind Port? Protocol? Hosts? CAFile? CertFile? KeyFile? SNI? FromWildcard? ServiceKind? "
    f"{_INDEXES}"
)
INTENTION = form(
    "ID? Description? SourceNS SourceName DestinationNS DestinationName SourceType Action? Permissions? Meta? "
    f"Precedence CreatedAt? UpdatedAt? Hash? {_INDEXES}",
    CreatedAt=time, UpdatedAt=time, Hash=data,
)  # fmt: skip


_SHOWN_EMPTY = ("AutoVirtualIPs", "ManualVirtualIPs", "MeshGateway", "Subset", "TransparentProxy", "Default")


def chain(value: Any) -> Any:
    """A discovery chain, or a part of it."""
    if not isinstance(value, dict):
        return [chain(item) for item in value] if isinstance(value, list) else readable(value)
    found = {name: duration(item) if name.endswith("Timeout") else chain(item) for name, item in value.items()}
    return {
        name: item for name, item in found.items() if name in _SHOWN_EMPTY or item not in (None, "", 0, "0s", {}, [])
    }


def config_entry(kind: str, value: Any) -> Any:
    fields = unpack_all(value)[0] if isinstance(value, str) else value  # of proxy-defaults
    return show_entry(config_entry_from(kind, {name: readable(item) for name, item in fields.items()}))


# Servers

AUTOPILOT = form(
    "CleanupDeadServers LastContactThreshold MaxTrailingLogs MinQuorum ServerStabilizationTime RedundancyZoneTag "
    f"DisableUpgradeMigration UpgradeVersionTag {_INDEXES}",
    LastContactThreshold=duration, ServerStabilizationTime=duration,
)  # fmt: skip
_STATUSES = ("none", "alive", "leaving", "left", "failed")
SERVER_HEALTH = form(
    "Healthy FailureTolerance Servers",
    Servers=each(
        form(
            "ID Name Address SerfStatus Version Leader LastContact LastTerm LastIndex Healthy Voter StableSince",
            SerfStatus=lambda value: _STATUSES[value] if isinstance(value, int) and value < 5 else "none",
            LastContact=duration, StableSince=whole_second,
        )
    ),
)  # fmt: skip


def autopilot_state(value: Any) -> Any:
    """The fields of a server stand side by side."""
    value = complete(value)

    def one(found: Any) -> Any:
        server, stats, health = found["Server"], found["Stats"], found["Health"]
        return {
            **{name: server[name] for name in ("ID", "Name", "Address", "NodeStatus", "Version")},
            "LastContact": duration(stats["LastContact"]),
            "LastTerm": stats["LastTerm"],
            "LastIndex": stats["LastIndex"],
            "Healthy": health["Healthy"],
            "StableSince": any_time(health["StableSince"]),
            "ReadReplica": server["NodeType"] == "read-replica",
            "Status": found["State"],
            "Meta": readable(server["Meta"]),
            "NodeType": server["NodeType"],
        }

    servers = {id_: one(found) for id_, found in (value["Servers"] or {}).items()}
    return {
        "Healthy": value["Healthy"],
        "FailureTolerance": value["FailureTolerance"],
        "OptimisticFailureTolerance": value["OptimisticFailureTolerance"] or value["FailureTolerance"],
        "Servers": servers,
        "Leader": value["Leader"],
        "Voters": value["Voters"],
    }
