"""Formats the results of watches as Consul's own client prints them.

That client prints a fixed set of fields in a fixed order, with Go's zero value for each absent field. Here a *shape*
describes such an object. It is a dict that maps each field name to the zero value, to the shape of a nested object, or
to a list that holds the shape of the items. A field whose name ends in ``?`` is left out if it is absent or empty. A
nested object counts as empty only if it is absent.
"""

lazy from typing import Any

from pyconsul.model.check_definition import NO_DEFINITION

type Fields = dict[str, Any]


def _all(zero: object, names: str) -> Fields:
    return dict.fromkeys(names.split(), zero)


def _optional(names: str) -> Fields:
    return {f"{name}?": None for name in names.split()}


_INDEXES = _all(0, "CreateIndex ModifyIndex")
_MESH_GATEWAY = {"MeshGateway": _optional("Mode")}
_LOCALITY = {"Locality?": _all("", "Region Zone")}
_UPSTREAM = {
    **_optional("DestinationType DestinationPartition DestinationNamespace DestinationPeer"),
    "DestinationName": "",
    **_optional("Datacenter LocalBindAddress LocalBindPort LocalBindSocketPath LocalBindSocketMode Config"),
    **_MESH_GATEWAY,
    **_optional("CentrallyConfigured"),
}
_EXPOSED_PATH = {**_optional("ListenerPort Path LocalPathPort Protocol"), "ParsedFromCheck": False}
_PROXY = {
    "EnvoyExtensions?": [{"Name": "", "Required": False, "Arguments": None, "ConsulVersion": "", "EnvoyVersion": ""}],
    **_optional("DestinationServiceName DestinationServiceID"),
    **_optional("LocalServiceAddress LocalServicePort LocalServiceSocketPath Mode"),
    "TransparentProxy?": _optional("OutboundListenerPort DialedDirectly"),
    **_optional("Config"),
    "Upstreams?": [_UPSTREAM],
    **_MESH_GATEWAY,
    "Expose": {**_optional("Checks"), "Paths?": [_EXPOSED_PATH]},
    "AccessLogs?": _optional("Enabled DisableListenerLogs Type Path JSONFormat TextFormat"),
}

PAIR = {"Key": "", **_INDEXES, **_all(0, "LockIndex Flags"), "Value": None, "Session": ""}
EVENT = {
    **_all("", "ID Name"),
    "Payload": None,
    **_all("", "NodeFilter ServiceFilter TagFilter"),
    **_all(0, "Version LTime"),
}
NODE = {
    **_all("", "ID Node Address Datacenter"),
    **_all(None, "TaggedAddresses Meta"),
    **_INDEXES,
    **_optional("PeerName"),
    **_LOCALITY,
}
CHECK = {
    **_all("", "Node CheckID Name Status Notes Output ServiceID ServiceName"),
    "ServiceTags": None,
    "Type": "",
    "ExposedPort": 0,
    **_optional("PeerName"),
    "Definition": NO_DEFINITION,
    **_INDEXES,
}
SERVICE = {
    **_optional("Kind"),
    **_all("", "ID Service"),
    **_all(None, "Tags Meta"),
    "Port": 0,
    "Address": "",
    **_optional("SocketPath TaggedAddresses"),
    "Weights": _all(0, "Passing Warning"),
    "EnableTagOverride": False,
    **_optional("CreateIndex ModifyIndex ContentHash"),
    "Proxy?": _PROXY,
    "Connect?": _optional("Native"),
    **_optional("PeerName Datacenter"),
    **_LOCALITY,
}
SERVICE_ENTRY = {"Node": NODE, "Service": SERVICE, "Checks": [CHECK]}


def shaped(found: Fields, shape: Fields) -> Fields:
    """Returns a response object with the fields that ``shape`` lists, in that order, and zero values filled in."""
    if shape is PAIR and len(pair := PAIR | found) == len(PAIR):
        # Fast path: a KV entry has no optional or nested field, and a watched prefix may have a million entries.
        return pair
    shown: Fields = {}
    for marked, kind in shape.items():
        name = marked.removesuffix("?")
        value = found.get(name)
        if name != marked and (value is None if type(kind) is dict else not value):
            continue
        if type(kind) is dict:
            shown[name] = shaped(value or {}, kind)
        elif type(kind) is list:
            shown[name] = [shaped(item, kind[0]) for item in value or ()]
        else:
            shown[name] = kind if value is None else value
    return shown
