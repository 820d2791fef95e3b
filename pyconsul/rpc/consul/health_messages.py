"""Instances of services as ``hashicorp.consul.internal.service.CheckServiceNode``, from what JSON shows of them."""

from __future__ import annotations

from pyconsul.codec.protobuf import duration, each, free, integer, map_of, message, text

_INDEXES = message(("CreateIndex", 1, integer), ("ModifyIndex", 2, integer))
_LOCALITY = message(("Region", 1, text), ("Zone", 2, text))

_NODE = message(
    ("ID", 1, text),
    ("Node", 2, text),
    ("Address", 3, text),
    ("Datacenter", 4, text),
    ("TaggedAddresses", 5, map_of(text)),
    ("Meta", 6, map_of(text)),
    ("", 7, _INDEXES),
    ("Locality", 10, _LOCALITY),
)

_MESH_GATEWAY = message(("Mode", 1, text))
_UPSTREAM = message(
    ("DestinationType", 1, text),
    ("DestinationNamespace", 2, text),
    ("DestinationName", 3, text),
    ("Datacenter", 4, text),
    ("LocalBindAddress", 5, text),
    ("LocalBindPort", 6, integer),
    ("Config", 7, free),
    ("MeshGateway", 8, _MESH_GATEWAY),
    ("CentrallyConfigured", 9, integer),
    ("LocalBindSocketPath", 10, text),
    ("LocalBindSocketMode", 11, text),
    ("DestinationPartition", 12, text),
    ("DestinationPeer", 13, text),
)
_EXPOSED_PATH = message(
    ("ListenerPort", 1, integer),
    ("Path", 2, text),
    ("LocalPathPort", 3, integer),
    ("Protocol", 4, text),
    ("ParsedFromCheck", 5, integer),
)
_EXTENSION = message(
    ("Name", 1, text), ("Required", 2, integer), ("Arguments", 3, free), ("ConsulVersion", 4, text),
    ("EnvoyVersion", 5, text),
)  # fmt: skip
_ACCESS_LOGS = message(
    ("Enabled", 1, integer), ("DisableListenerLogs", 2, integer), ("Type", 3, text), ("Path", 4, text),
    ("JSONFormat", 5, text), ("TextFormat", 6, text),
)  # fmt: skip
_PROXY = message(
    ("DestinationServiceName", 1, text),
    ("DestinationServiceID", 2, text),
    ("LocalServiceAddress", 3, text),
    ("LocalServicePort", 4, integer),
    ("Config", 5, free),
    ("Upstreams", 6, each(_UPSTREAM)),
    ("MeshGateway", 7, _MESH_GATEWAY),
    ("Expose", 8, message(("Checks", 1, integer), ("Paths", 2, each(_EXPOSED_PATH)))),
    ("Mode", 9, text),
    ("TransparentProxy", 10, message(("OutboundListenerPort", 1, integer), ("DialedDirectly", 2, integer))),
    ("LocalServiceSocketPath", 11, text),
    ("EnvoyExtensions", 12, each(_EXTENSION)),
    ("AccessLogs", 13, _ACCESS_LOGS),
)

_SERVICE = message(
    ("Kind", 1, text),
    ("ID", 2, text),
    ("Service", 3, text),
    ("Tags", 4, each(text)),
    ("Address", 5, text),
    ("Meta", 6, map_of(text)),
    ("Port", 7, integer),
    ("Weights", 8, message(("Passing", 1, integer), ("Warning", 2, integer))),
    ("EnableTagOverride", 9, integer),
    ("Proxy", 11, _PROXY),
    ("Connect", 12, message(("Native", 1, integer))),
    ("", 14, _INDEXES),
    ("TaggedAddresses", 15, map_of(message(("Address", 1, text), ("Port", 2, integer)))),
    ("SocketPath", 17, text),
    ("Locality", 19, _LOCALITY),
)

_DEFINITION = message(
    ("HTTP", 1, text),
    ("TLSSkipVerify", 2, integer),
    ("Header", 3, map_of(message(("", 1, each(text))))),
    ("Method", 4, text),
    ("TCP", 5, text),
    ("Interval", 6, duration),
    ("Timeout", 7, duration),
    ("DeregisterCriticalServiceAfter", 8, duration),
    ("OutputMaxSize", 9, integer),
    ("ScriptArgs", 10, each(text)),
    ("DockerContainerID", 11, text),
    ("Shell", 12, text),
    ("GRPC", 13, text),
    ("GRPCUseTLS", 14, integer),
    ("AliasNode", 15, text),
    ("AliasService", 16, text),
    ("TTL", 17, duration),
    ("Body", 18, text),
    ("TLSServerName", 19, text),
    ("H2PING", 20, text),
    ("H2PingUseTLS", 21, integer),
    ("DisableRedirects", 22, integer),
    ("UDP", 23, text),
    ("OSService", 24, text),
)
_CHECK = message(
    ("Node", 1, text),
    ("CheckID", 2, text),
    ("Name", 3, text),
    ("Status", 4, text),
    ("Notes", 5, text),
    ("Output", 6, text),
    ("ServiceID", 7, text),
    ("ServiceName", 8, text),
    ("ServiceTags", 9, each(text)),
    ("Definition", 10, _DEFINITION),
    ("", 11, _INDEXES),
    ("Type", 12, text),
    ("Interval", 15, text),
    ("Timeout", 16, text),
)

INSTANCE = message(("Node", 1, _NODE), ("Service", 2, _SERVICE), ("Checks", 3, each(_CHECK)))
