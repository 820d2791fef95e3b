"""The fields of nodes, services, checks, sessions and events.

The HTTP API, its OpenAPI description and the keys of configuration files are all derived from these tables.
"""

from __future__ import annotations

from base64 import b64encode
from typing import Any

from pyconsul.codec.duration import SECOND, parse_duration
from pyconsul.codec.fields import (
    ANY,
    BYTES,
    DURATION,
    FLAG,
    INTEGER,
    LISTS,
    NANOSECONDS,
    OBJECT,
    TEXT,
    TEXT_MAP,
    TEXTS,
    UNSIGNED,
    Field,
    Kind,
    Reader,
    a_list,
    a_map,
    list_of,
    nested,
    or_null,
)
from pyconsul.model.session import ServiceCheckRef

INDEXES = (Field("CreateIndex", "create_index", UNSIGNED), Field("ModifyIndex", "modify_index", UNSIGNED))
NAMESPACE = Field("Namespace", "", ANY)
PARTITION = Field("Partition", "", TEXT)
"""Sent by clients of Consul Enterprise, too; they have no meaning here."""
_PEER_NAME = Field("PeerName", "", TEXT)

_LOCALITY = nested(Field("Region", "Region", TEXT), Field("Zone", "Zone", TEXT), go="Locality")
LOCALITY = Field(
    "Locality",
    "locality",
    _LOCALITY._replace(
        read=lambda value: {"Region": "", "Zone": ""} | _LOCALITY.read(value),
        show=lambda locality: locality and {name: item for name, item in locality.items() if item},
    ),
    omit=True,
)

NODE = (
    Field("ID", "id", TEXT),
    Field("Node", "node", TEXT),
    Field("Address", "address", TEXT),
    Field("Datacenter", "datacenter", TEXT),
    Field("TaggedAddresses", "tagged_addresses", TEXT_MAP),
    Field("Meta", "meta", TEXT_MAP),
    LOCALITY,
    *INDEXES,
    _PEER_NAME,
)

# Services

NO_PROXY: dict[str, Any] = {"Mode": "", "MeshGateway": {}, "Expose": {}}
"""Shown for a service that is none, and of a proxy also when they are empty."""
NO_UPSTREAM: dict[str, Any] = {"DestinationType": "", "DestinationName": "", "Datacenter": "", "MeshGateway": {}}
"""The same for each of a proxy's upstreams."""

_ADDRESS = nested(Field("Address", "Address", TEXT), Field("Port", "Port", INTEGER), go="ServiceAddress")


def _addresses(value: Any) -> dict[str, dict[str, Any]]:
    return {name: {"Address": "", "Port": 0} | _ADDRESS.read(item) for name, item in a_map(value).items()}


_ADDRESSES = Kind(_addresses, {"type": "object", "additionalProperties": _ADDRESS.schema}, "named", _ADDRESS.inner)
_WEIGHTS = nested(Field("Passing", "Passing", INTEGER), Field("Warning", "Warning", INTEGER), go="Weights")
_CONNECT_FIELDS = (
    Field("Native", "Native", FLAG),
    Field("SidecarService", "SidecarService", Kind(lambda value: read_service(value), OBJECT.schema), underscored=True),
    Field("PeerMeta", "", ANY),
)
_CONNECT = Kind(Reader(_CONNECT_FIELDS, underscored=True), OBJECT.schema, "object", _CONNECT_FIELDS[:1])


def _own_names(*kinds: tuple[Kind, str], empty: dict[str, Any] | None = None) -> Kind:
    """An object that is kept with the names of its fields, however they were written, in this order.

    ``empty``: what it shows without any. Other fields are left out while they are empty.
    """
    fields = [Field(name, name, kind, underscored=True) for kind, names in kinds for name in names.split()]
    given = nested(*fields, underscored=True)
    return given._replace(
        read=lambda value: in_order(
            given, (empty or {}) | {name: item for name, item in given.read(value).items() if item}
        )
    )


def in_order(kind: Kind, found: dict[str, Any]) -> dict[str, Any]:
    """The fields of an object in the order in which Consul shows them."""
    return {field.name: found[field.name] for field in kind.inner if field.name in found}


_MESH_GATEWAY = _own_names((TEXT, "Mode"))
_UPSTREAM = _own_names(
    (TEXT, "DestinationType DestinationNamespace DestinationPartition DestinationPeer DestinationName Datacenter"),
    (TEXT, "LocalBindAddress"),
    (INTEGER, "LocalBindPort"),
    (TEXT, "LocalBindSocketPath LocalBindSocketMode"),
    (OBJECT, "Config"),
    (_MESH_GATEWAY, "MeshGateway"),
    (FLAG, "CentrallyConfigured"),
    empty=NO_UPSTREAM,
)
_EXPOSED_PATH = _own_names(
    (INTEGER, "ListenerPort"), (TEXT, "Path"), (INTEGER, "LocalPathPort"), (TEXT, "Protocol"), (FLAG, "ParsedFromCheck")
)
_EXTENSION = _own_names(
    (TEXT, "Name"),
    (FLAG, "Required"),
    (OBJECT, "Arguments"),
    (TEXT, "ConsulVersion EnvoyVersion"),
    empty={"Name": "", "Required": False, "Arguments": None, "ConsulVersion": "", "EnvoyVersion": ""},
)
PROXY = _own_names(
    (list_of(_EXTENSION), "EnvoyExtensions"),
    (TEXT, "DestinationServiceName DestinationServiceID LocalServiceAddress"),
    (INTEGER, "LocalServicePort"),
    (TEXT, "LocalServiceSocketPath Mode MutualTLSMode"),
    (OBJECT, "Config"),
    (list_of(_UPSTREAM), "Upstreams"),
    (_MESH_GATEWAY, "MeshGateway"),
    (_own_names((FLAG, "Checks"), (list_of(_EXPOSED_PATH), "Paths")), "Expose"),
    (_own_names((INTEGER, "OutboundListenerPort"), (FLAG, "DialedDirectly")), "TransparentProxy"),
    (_own_names((FLAG, "Enabled DisableListenerLogs"), (TEXT, "Type Path JSONFormat TextFormat")), "AccessLogs"),
    empty=NO_PROXY,
)

SERVICE = (
    Field("Kind", "kind", TEXT, omit=True),
    Field("ID", "id", TEXT),
    Field("Service", "service", TEXT),
    Field("Tags", "tags", TEXTS, empty=[]),
    Field("Address", "address", TEXT),
    Field("TaggedAddresses", "tagged_addresses", _ADDRESSES, omit=True, underscored=True),
    Field("Meta", "meta", TEXT_MAP),
    Field("Port", "port", INTEGER, omit=True),
    Field("SocketPath", "socket_path", TEXT, omit=True),
    Field("Weights", "weights", _WEIGHTS),
    Field("EnableTagOverride", "enable_tag_override", FLAG, underscored=True),
    LOCALITY,
    Field("Proxy", "proxy", PROXY, empty=NO_PROXY),
    Field("Connect", "connect", _CONNECT, empty={}),
    _PEER_NAME._replace(empty=""),
    *INDEXES,
    NAMESPACE,
    Field("LocallyRegisteredAsSidecar", "", ANY),
)

_SHOWN_IN_INSTANCES = ("Kind", "Port", "SocketPath", "Locality")
"""Also when they are empty."""
_ORDER_IN_INSTANCES = (
    "Kind", "ID", "Service", "Tags", "Address", "TaggedAddresses", "Weights", "Meta", "Port", "SocketPath",
    "EnableTagOverride", "Proxy", "Connect", "Locality",
)  # fmt: skip
_BY_NAME = {field.name: field for field in SERVICE}

INSTANCE = (
    *(
        field._replace(name="NodeMeta" if field.name == "Meta" else field.name, attribute=f"node.{field.attribute}")
        for field in NODE
        if field.attribute and field not in (LOCALITY, *INDEXES)
    ),
    *(
        field._replace(
            name="Service" + ("Name" if field.name == "Service" else field.name),
            attribute=f"service.{field.attribute}",
            omit=field.omit and field.name not in _SHOWN_IN_INSTANCES,
            empty={} if field.name == "Meta" else field.empty,
        )
        for field in map(_BY_NAME.__getitem__, _ORDER_IN_INSTANCES)
    ),
    *(field._replace(attribute=f"service.{field.attribute}") for field in INDEXES),
)
"""A service with its node (``records.catalog.Instance``), in one object."""

# Checks

DEFINITION = (
    Field("Interval", "interval_ns", DURATION),
    Field("OutputMaxSize", "output_max_bytes", INTEGER),
    Field("Timeout", "timeout_ns", DURATION),
    Field("DeregisterCriticalServiceAfter", "deregister_after_ns", DURATION, underscored=True),
    Field("HTTP", "http", TEXT),
    Field("TLSServerName", "tls_server_name", TEXT, underscored=True),
    Field("TLSSkipVerify", "tls_skip_verify", FLAG, underscored=True),
    Field("Header", "header", LISTS),
    Field("Method", "method", TEXT),
    Field("Body", "body", TEXT),
    Field("DisableRedirects", "disable_redirects", FLAG, underscored=True),
    Field("TCP", "tcp", TEXT),
    Field("UDP", "udp", TEXT),
    Field("H2PING", "h2ping", TEXT),
    Field("OSService", "os_service", TEXT, underscored=True),
    Field("H2PingUseTLS", "h2ping_use_tls", FLAG, underscored=True),
    Field("ScriptArgs", "script_args", TEXTS, underscored=True),
    Field("DockerContainerID", "docker_container_id", TEXT, underscored=True),
    Field("Shell", "shell", TEXT),
    Field("GRPC", "grpc", TEXT),
    Field("GRPCUseTLS", "grpc_use_tls", FLAG, underscored=True),
    Field("AliasNode", "alias_node", TEXT),
    Field("AliasService", "alias_service", TEXT),
    Field("TTL", "ttl_ns", NANOSECONDS),
)
"""How a check finds its status; the attributes are those of ``local.definitions.CheckDefinition``."""

_read_definition = Reader(
    (
        *DEFINITION,
        *(field._replace(name=f"{field.name}Duration") for field in DEFINITION if field.kind is DURATION),
    ),
    strict=False,
)
"""Clients of transactions write ``IntervalDuration``, too."""


def _shown_definition(value: Any) -> dict[str, Any]:
    """What the catalog keeps of a definition, which it never uses: what was given, as it will be shown."""
    given = _read_definition(value)
    return {
        field.name: given[field.attribute] if field.kind.show is None else field.kind.show(given[field.attribute])
        for field in DEFINITION
        if given.get(field.attribute)
    }


CHECK = (
    Field("Node", "node", TEXT),
    Field("CheckID", "check_id", TEXT),
    Field("Name", "name", TEXT),
    Field("Status", "status", TEXT),
    Field("Notes", "notes", TEXT),
    Field("Output", "output", TEXT),
    Field("ServiceID", "service_id", TEXT),
    Field("ServiceName", "service_name", TEXT),
    Field("ServiceTags", "service_tags", TEXTS, empty=[]),
    Field("Type", "type", TEXT),
    Field("Interval", "interval", TEXT),
    Field("Timeout", "timeout", TEXT),
    Field("ExposedPort", "", INTEGER, empty=0),
    Field("Definition", "definition", Kind(_shown_definition, OBJECT.schema)),
    *INDEXES,
    NAMESPACE,
    _PEER_NAME,
)

HEALTH = (
    Field("Node", "node", nested(*NODE)),
    Field("Service", "service", nested(*SERVICE)),
    Field("Checks", "checks", list_of(nested(*CHECK))),
)
"""An instance with its node and the checks of both (``records.catalog.Health``)."""

# Services and checks of an agent, by its own endpoints and in configuration files

_GIVEN_CHECK = (
    Field("Name", "name", TEXT),
    Field("Notes", "notes", TEXT),
    Field("Status", "status", TEXT),
    *DEFINITION,
    Field("Args", "script_args", TEXTS),
    Field("SuccessBeforePassing", "success_before_passing", INTEGER),
    Field("FailuresBeforeWarning", "failures_before_warning", INTEGER),
    Field("FailuresBeforeCritical", "failures_before_critical", INTEGER),
)
CHECK_OF_SERVICE = (
    Field("CheckID", "check_id", TEXT),
    *_GIVEN_CHECK,
    Field("ServiceID", "", TEXT, underscored=True),
    Field("ProxyHTTP", "", TEXT),
    Field("ProxyGRPC", "", TEXT),
)
AGENT_CHECK = (
    Field("ID", "check_id", TEXT),
    *_GIVEN_CHECK,
    Field("ServiceID", "service_id", TEXT, underscored=True),
    Field("Token", "", TEXT),
    NAMESPACE,
)

_CHECK_OF_SERVICE = nested(*CHECK_OF_SERVICE, underscored=True)
AGENT_SERVICE = (
    *(
        field._replace(name="Name") if field.name == "Service" else field
        for field in SERVICE
        if field.attribute and field not in INDEXES
    ),
    Field("Check", "check", _CHECK_OF_SERVICE),
    Field("Checks", "checks", list_of(_CHECK_OF_SERVICE)),
    Field("Token", "", TEXT),
    NAMESPACE,
)
read_service: Reader = Reader(AGENT_SERVICE, underscored=True)

# Members of the gossip pool

MEMBER = (
    Field("Name", "name", TEXT),
    Field("Addr", "address", TEXT),
    Field("Port", "port", INTEGER),
    Field("Tags", "tags", TEXT_MAP),
    Field("Status", "status", INTEGER),
    Field("ProtocolMin", "protocol_min", INTEGER),
    Field("ProtocolMax", "protocol_max", INTEGER),
    Field("ProtocolCur", "protocol_cur", INTEGER),
    Field("DelegateMin", "delegate_min", INTEGER),
    Field("DelegateMax", "delegate_max", INTEGER),
    Field("DelegateCur", "delegate_cur", INTEGER),
)

# Sessions

_SECONDS_BELOW = 1000
"""A LockDelay below this many nanoseconds was meant in seconds."""


def _lock_delay(value: Any) -> int:
    """Nanoseconds from a duration or a number; other types count as 0."""
    if isinstance(value, str):
        delay_ns = parse_duration(value)
    elif isinstance(value, (int, float)) and not isinstance(value, bool):
        delay_ns = max(-(2**63), min(2**63 - 1, int(value)))
    else:
        return 0
    return delay_ns * SECOND if 0 <= delay_ns < _SECONDS_BELOW else delay_ns


_CHECK_REF = nested(Field("ID", "id", TEXT), Field("Namespace", "namespace", TEXT), strict=False, go="ServiceCheck")


def _check_refs(value: Any) -> list[ServiceCheckRef]:
    return [ServiceCheckRef(**{"id": ""} | _CHECK_REF.read(item)) for item in a_list(value)]


def _shown_refs(refs: list[ServiceCheckRef] | None) -> list[dict[str, str]] | None:
    return refs if refs is None else [{"ID": ref.id, "Namespace": ref.namespace} for ref in refs]


_CHECK_REFS = or_null(list_of(_CHECK_REF)._replace(read=_check_refs, show=_shown_refs))

SESSION = (
    Field("ID", "id", TEXT),
    Field("Name", "name", TEXT),
    Field("Node", "node", TEXT),
    Field("LockDelay", "lock_delay_ns", Kind(_lock_delay, {"type": ["string", "integer"]})),
    Field("Behavior", "behavior", TEXT),
    Field("TTL", "ttl", TEXT),
    Field("NodeChecks", "node_checks", or_null(TEXTS)),
    Field("ServiceChecks", "service_checks", _CHECK_REFS),
    Field("Checks", "checks", or_null(TEXTS), omit=True),
    *INDEXES,
)

# Events

EVENT = (
    Field("ID", "id", TEXT),
    Field("Name", "name", TEXT),
    Field("Payload", "payload", or_null(BYTES)._replace(show=lambda data: b64encode(data).decode() if data else None)),
    Field("NodeFilter", "node_filter", TEXT),
    Field("ServiceFilter", "service_filter", TEXT),
    Field("TagFilter", "tag_filter", TEXT),
    Field("Version", "version", INTEGER),
    Field("LTime", "lamport_time", INTEGER),
)
