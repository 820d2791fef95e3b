"""The fields of a service's ``Proxy`` object. It is stored in JSON form, so there is no record class for it."""

from typing import Any

from pyconsul.codec.field_table import NOT_IN_PROTOBUF
from pyconsul.codec.fields import FLAG, INTEGER, OBJECT, TEXT, Field, Kind, list_of, nested

NO_PROXY: dict[str, Any] = {"Mode": "", "MeshGateway": {}, "Expose": {}}
"""The ``Proxy`` object in responses for a service that is not a proxy. A proxy has these fields even when empty."""
NO_UPSTREAM: dict[str, Any] = {"DestinationType": "", "DestinationName": "", "Datacenter": "", "MeshGateway": {}}
"""The fields that each upstream of a proxy has even when they are empty."""


def _object(always: dict[str, Any] | None = None, /, **kinds: tuple[Kind, int]) -> Kind:
    """Declares a nested object from its fields, each given with its type and protobuf field number.

    Parsing normalizes the spelling of field names, and drops empty fields except those in ``always``.
    """
    fields = [Field(name, name, kind, number, omit=True, underscored=True) for name, (kind, number) in kinds.items()]
    given = nested(*fields, underscored=True)
    return given._replace(
        read=lambda value: in_order(
            given, (always or {}) | {name: item for name, item in given.read(value).items() if item}
        )
    )


def in_order(kind: Kind, found: dict[str, Any]) -> dict[str, Any]:
    """Returns the fields of an object in the order in which Consul serializes them."""
    return {field.name: found[field.name] for field in kind.inner if field.name in found}


_MESH_GATEWAY = _object(Mode=(TEXT, 1))
_UPSTREAM = _object(
    NO_UPSTREAM,
    DestinationType=(TEXT, 1),
    DestinationNamespace=(TEXT, 2),
    DestinationPartition=(TEXT, 12),
    DestinationPeer=(TEXT, 13),
    DestinationName=(TEXT, 3),
    Datacenter=(TEXT, 4),
    LocalBindAddress=(TEXT, 5),
    LocalBindPort=(INTEGER, 6),
    LocalBindSocketPath=(TEXT, 10),
    LocalBindSocketMode=(TEXT, 11),
    Config=(OBJECT, 7),
    MeshGateway=(_MESH_GATEWAY, 8),
    CentrallyConfigured=(FLAG, 9),
)
_EXPOSED_PATH = _object(
    ListenerPort=(INTEGER, 1), Path=(TEXT, 2), LocalPathPort=(INTEGER, 3), Protocol=(TEXT, 4), ParsedFromCheck=(FLAG, 5)
)
_EXTENSION = _object(
    {"Name": "", "Required": False, "Arguments": None, "ConsulVersion": "", "EnvoyVersion": ""},
    Name=(TEXT, 1),
    Required=(FLAG, 2),
    Arguments=(OBJECT, 3),
    ConsulVersion=(TEXT, 4),
    EnvoyVersion=(TEXT, 5),
)
_ACCESS_LOGS = _object(
    Enabled=(FLAG, 1),
    DisableListenerLogs=(FLAG, 2),
    Type=(TEXT, 3),
    Path=(TEXT, 4),
    JSONFormat=(TEXT, 5),
    TextFormat=(TEXT, 6),
)
PROXY = _object(
    NO_PROXY,
    EnvoyExtensions=(list_of(_EXTENSION), 12),
    DestinationServiceName=(TEXT, 1),
    DestinationServiceID=(TEXT, 2),
    LocalServiceAddress=(TEXT, 3),
    LocalServicePort=(INTEGER, 4),
    LocalServiceSocketPath=(TEXT, 11),
    Mode=(TEXT, 9),
    MutualTLSMode=(TEXT, NOT_IN_PROTOBUF),
    Config=(OBJECT, 5),
    Upstreams=(list_of(_UPSTREAM), 6),
    MeshGateway=(_MESH_GATEWAY, 7),
    Expose=(_object(Checks=(FLAG, 1), Paths=(list_of(_EXPOSED_PATH), 2)), 8),
    TransparentProxy=(_object(OutboundListenerPort=(INTEGER, 1), DialedDirectly=(FLAG, 2)), 10),
    AccessLogs=(_ACCESS_LOGS, 13),
)
