"""Converts the values of JSON responses to the form that they have in RPC replies.

The fields are the same, but a few have another type: durations are numbers, binary values are bytes, and times are in
Go's binary encoding. Consul's agents treat a missing field as empty. A converter is called a ``Shape``, and may modify
its argument in place.
"""

from collections.abc import Callable
from typing import Any

from pyconsul.codec.field_table import json_to_msgpack
from pyconsul.codec.fields import DURATION
from pyconsul.model import acl, autopilot, ca, catalog, replies, session
from pyconsul.model.common import time_to_msgpack
from pyconsul.model.config_fields import to_record
from pyconsul.model.kv import KV_ENTRY

Shape = Callable[[Any], Any]


def same(value: Any) -> Any:
    return value


def record(**shapes: Shape) -> Shape:
    """Returns a converter for an object, which converts the named fields and leaves the others unchanged."""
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
    """Returns a converter that applies ``shape`` to each item of a list."""

    def shaped(value: Any) -> Any:
        return None if value is None else [shape(item) for item in value]

    return shaped


def by_name(shape: Shape) -> Shape:
    """Returns a converter that applies ``shape`` to each value of a map."""

    def shaped(value: Any) -> Any:
        return {name: shape(item) for name, item in value.items()}

    return shaped


ENTRY = json_to_msgpack(KV_ENTRY)
SESSION = json_to_msgpack(session.SESSION)
NODE = json_to_msgpack(catalog.NODE)
SERVICE = json_to_msgpack(catalog.SERVICE)
CHECK = json_to_msgpack(catalog.CHECK)
INSTANCE = json_to_msgpack(catalog.HEALTH)
"""Converts a service instance with its node and the checks of both."""
TOPOLOGY = record(Upstreams=each(INSTANCE), Downstreams=each(INSTANCE))
RESULT = record(KV=ENTRY, Node=NODE, Service=SERVICE, Check=CHECK)
"""Converts the result of one operation of a transaction."""
NODE_DUMP = record(Services=each(SERVICE), Checks=each(CHECK))
AUTOPILOT = json_to_msgpack(autopilot.AUTOPILOT)
ROOT = json_to_msgpack(ca.ROOT)
POLICY = json_to_msgpack(acl.POLICY)
ROLE = json_to_msgpack(acl.ROLE)
TOKEN = json_to_msgpack(acl.TOKEN)
AUTH_METHOD = json_to_msgpack(acl.AUTH_METHOD)
INTENTION = json_to_msgpack(replies.INTENTION)
REPLICATION = json_to_msgpack(replies.REPLICATION)
server_health = json_to_msgpack(replies.SERVER_HEALTH)


def node_in_list(value: Any) -> list[Any]:
    return [] if value is None else [NODE_DUMP(value)]


def autopilot_state(value: Any) -> Any:
    """Converts the response of ``/v1/operator/autopilot/state`` to its RPC form, which nests each server's fields."""

    def some(server: dict[str, Any], *names: str) -> dict[str, Any]:
        return {name: server[name] for name in names}

    servers = {
        id_: {
            "Server": some(server, "ID", "Name", "Address", "NodeStatus", "Version", "Meta", "NodeType")
            | {"RaftVersion": 3, "IsLeader": server["Status"] == "leader"},
            "State": server["Status"],
            "Stats": some(server, "LastTerm", "LastIndex") | {"LastContact": DURATION.read(server["LastContact"])},
            "Health": some(server, "Healthy") | {"StableSince": time_to_msgpack(server["StableSince"])},
        }
        for id_, server in value["Servers"].items()
    }
    return {**value, "Servers": servers}


def _definitions(part: str) -> Shape:
    """Returns a converter for the routes or splits of a node in a discovery chain."""

    def shaped(value: Any) -> Any:
        return [{**each, "Definition": to_record(part, each["Definition"])} for each in value]

    return shaped


CHAIN = record(
    Chain=record(
        Nodes=by_name(
            record(
                Routes=_definitions("Route"),
                Splits=_definitions("Split"),
                Resolver=record(ConnectTimeout=DURATION.read),
            )
        ),
        Targets=by_name(record(ConnectTimeout=DURATION.read)),
    )
)
