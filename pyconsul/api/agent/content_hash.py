"""Computes the ``ContentHash`` of a local service, for hash-based blocking queries.

The same content has the same hash in all agents, Consul's own included.
"""

from typing import Any

from pyconsul.codec.go_hash import anything, flag, integer, list_of, map_of, pointer, structure, text

_MESH_GATEWAY = structure("MeshGatewayConfig", Mode=text)
_EXPOSED = structure(
    "ExposePath", ListenerPort=integer, Path=text, LocalPathPort=integer, Protocol=text, ParsedFromCheck=flag
)
_UPSTREAM = structure(
    "Upstream",
    DestinationType=text,
    DestinationPartition=text,
    DestinationNamespace=text,
    DestinationPeer=text,
    DestinationName=text,
    Datacenter=text,
    LocalBindAddress=text,
    LocalBindPort=integer,
    LocalBindSocketPath=text,
    LocalBindSocketMode=text,
    Config=map_of(anything),
    MeshGateway=_MESH_GATEWAY,
    CentrallyConfigured=flag,
)
_PROXY = structure(
    "AgentServiceConnectProxyConfig",
    EnvoyExtensions=list_of(
        structure(
            "EnvoyExtension",
            Name=text,
            Required=flag,
            Arguments=map_of(anything),
            ConsulVersion=text,
            EnvoyVersion=text,
        )
    ),
    DestinationServiceName=text,
    DestinationServiceID=text,
    LocalServiceAddress=text,
    LocalServicePort=integer,
    LocalServiceSocketPath=text,
    Mode=text,
    TransparentProxy=pointer(structure("TransparentProxyConfig", OutboundListenerPort=integer, DialedDirectly=flag)),
    Config=map_of(anything),
    Upstreams=list_of(_UPSTREAM),
    MeshGateway=_MESH_GATEWAY,
    Expose=structure("ExposeConfig", Checks=flag, Paths=list_of(_EXPOSED)),
    AccessLogs=pointer(
        structure(
            "AccessLogsConfig",
            Enabled=flag,
            DisableListenerLogs=flag,
            Type=text,
            Path=text,
            JSONFormat=text,
            TextFormat=text,
        )
    ),
)
_HASHED = {
    "Kind": text,
    "ID": text,
    "Service": text,
    "Tags": list_of(text),
    "Meta": map_of(text),
    "Port": integer,
    "Address": text,
    "SocketPath": text,
    "TaggedAddresses": map_of(structure("ServiceAddress", Address=text, Port=integer)),
    "Weights": structure("AgentWeights", Passing=integer, Warning=integer),
    "EnableTagOverride": flag,
    "CreateIndex": integer,
    "ModifyIndex": integer,
    "ContentHash": text,
    "Proxy": pointer(_PROXY),
    "Connect": pointer(structure("AgentServiceConnect", Native=flag, SidecarService=pointer(anything))),
    "PeerName": text,
}
_SERVICE = structure("AgentService", **_HASHED)
_OF_CONSUL = {*_HASHED, "Datacenter", "Locality"}
"""The service fields that Consul knows. Its hash leaves out ``Datacenter`` and ``Locality``."""


def content_hash(fields: dict[str, Any]) -> str:
    """Returns the ``ContentHash`` of a service, given the fields that the agent's API shows for it."""
    own = {name: value for name, value in fields.items() if value and name not in _OF_CONSUL}
    return f"{_SERVICE(fields) ^ map_of(anything)(own):x}"
