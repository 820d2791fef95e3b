"""From records as JSON shows them to what Consul's agents read: the same fields, of which a few have another type.

Each function changes the record that it gets.
"""

from __future__ import annotations

from base64 import b64decode
from collections.abc import Callable
from typing import Any

from pyconsul.codec.duration import parse_duration
from pyconsul.codec.times import pack_time, parse_time
from pyconsul.model.config_fields import to_record

Shape = Callable[[Any], Any]

NO_TIME = b"\x01" + bytes(12) + b"\xff\xff"
"""Go's time that is none."""


def same(value: Any) -> Any:
    return value


def data(value: str) -> bytes:
    return b64decode(value)


def duration(value: str | int) -> int:
    """The duration in nanoseconds."""
    return parse_duration(value) if isinstance(value, str) else value


def time(value: str) -> bytes:
    return NO_TIME if value.startswith("0001-") else pack_time(parse_time(value)) or NO_TIME


def record(**shapes: Shape) -> Shape:
    """An object in which these fields have another type."""
    pairs = tuple(shapes.items())

    def shaped(value: Any) -> Any:
        if value is not None:
            for name, shape in pairs:
                item = value.get(name)
                if item is not None:
                    value[name] = shape(item)
        return value

    return shaped


def each(shape: Shape) -> Shape:
    """Shapes each item of a list."""

    def shaped(value: Any) -> Any:
        return None if value is None else [shape(item) for item in value]

    return shaped


ENTRY = record(Value=data)
CHECK = record(
    Definition=record(Interval=duration, Timeout=duration, DeregisterCriticalServiceAfter=duration, TTL=duration)
)
INSTANCE = record(Checks=each(CHECK))
"""Node, service, and the checks of both."""
TOPOLOGY = record(Upstreams=each(INSTANCE), Downstreams=each(INSTANCE))
RESULT = record(KV=ENTRY, Check=CHECK)
"""What one operation of a transaction gives."""
AUTOPILOT = record(LastContactThreshold=duration, ServerStabilizationTime=duration)
ROOT = record(NotBefore=time, NotAfter=time, RotatedOutAt=time)
POLICY = ROLE = record(Hash=data)
TOKEN = record(Hash=data, CreateTime=time, ExpirationTime=time, ExpirationTTL=duration)
AUTH_METHOD = record(MaxTokenTTL=duration)
INTENTION = record(CreatedAt=time, UpdatedAt=time, Hash=data)
REPLICATION = record(LastSuccess=time, LastError=time)
NODE = record(Checks=each(CHECK))
"""With its services."""


def node_in_list(value: Any) -> list[Any]:
    return [] if value is None else [NODE(value)]


_STATUSES = {"alive": 1, "leaving": 2, "left": 3, "failed": 4}


def server_health(value: Any) -> Any:
    """What ``/v1/operator/autopilot/health`` answers."""
    for server in value["Servers"]:
        server["SerfStatus"] = _STATUSES.get(server["SerfStatus"], 0)
        server["LastContact"] = duration(server["LastContact"])
        server["StableSince"] = time(server["StableSince"])
    return value


def autopilot_state(value: Any) -> Any:
    """What ``/v1/operator/autopilot/state`` answers, where the fields of a server stand side by side."""

    def some(server: dict[str, Any], *names: str) -> dict[str, Any]:
        return {name: server[name] for name in names}

    servers = {
        id_: {
            "Server": some(server, "ID", "Name", "Address", "NodeStatus", "Version", "Meta", "NodeType")
            | {"RaftVersion": 3, "IsLeader": server["Status"] == "leader"},
            "State": server["Status"],
            "Stats": some(server, "LastTerm", "LastIndex") | {"LastContact": duration(server["LastContact"])},
            "Health": some(server, "Healthy") | {"StableSince": time(server["StableSince"])},
        }
        for id_, server in value["Servers"].items()
    }
    return {**value, "Servers": servers}


def _definitions(part: str) -> Shape:
    """Shapes the routes or splits of a node."""

    def shaped(value: Any) -> Any:
        return [{**each, "Definition": to_record(part, each["Definition"])} for each in value]

    return shaped


def by_name(shape: Shape) -> Shape:
    """Shapes the values of an object whose names are anybody's."""

    def shaped(value: Any) -> Any:
        return {name: shape(item) for name, item in value.items()}

    return shaped


CHAIN = record(
    Chain=record(
        Nodes=by_name(
            record(Routes=_definitions("Route"), Splits=_definitions("Split"), Resolver=record(ConnectTimeout=duration))
        ),
        Targets=by_name(record(ConnectTimeout=duration)),
    )
)
