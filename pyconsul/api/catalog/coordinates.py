"""``/v1/coordinate/…``: network coordinates, from which clients estimate round-trip times."""

import math

import msgspec

from pyconsul.acl.authorizer import Authorizer
from pyconsul.api.blocking import Wake, WatchHandle
from pyconsul.api.bodies import Body
from pyconsul.api.call import Call
from pyconsul.api.catalog.registration import WRITE_REQUEST
from pyconsul.api.chunked_json import chunked_response, encode_readable
from pyconsul.api.endpoint import BlockingRead, GlobalEndpoint, Route, Write
from pyconsul.api.guards import argument, body_field
from pyconsul.api.schemas import ANY_OBJECT, list_of
from pyconsul.api.state_query import SharedQuery
from pyconsul.codec import json
from pyconsul.codec.fields import TEXT as A_TEXT
from pyconsul.codec.fields import Field, Reader, properties
from pyconsul.errors import CallerError
from pyconsul.model.catalog import COORDINATE, Coordinate
from pyconsul.net.http.response import EMPTY, JSON_HEAD, Response, json_response
from pyconsul.net.http.response_info import NO_INFO
from pyconsul.state.store import Store

DIMENSIONS = 8

UPDATE = (Field("Datacenter", "datacenter", A_TEXT), *COORDINATE, *WRITE_REQUEST)

node_fields = COORDINATE.serialize


class CoordinatesQuery(SharedQuery):
    """A query for the coordinates of all nodes.

    All nodes are in the default segment.
    """

    __slots__ = ("segment",)

    def __init__(self, segment: str) -> None:
        self.segment = segment

    def index(self, store: Store) -> int:
        return store.catalog.coordinates_index

    def watch(self, store: Store, wake: Wake) -> WatchHandle:
        return store.watches.table("coordinates", wake)

    def is_unfiltered_for(self, authorizer: Authorizer) -> bool:
        return authorizer.reads_nodes

    def evaluate(self, store: Store) -> tuple[int, Response]:
        def rows(store: Store) -> list[Coordinate]:
            return [] if self.segment else store.catalog.coordinates()

        return self.index(store), chunked_response(encode_readable(store, rows, node_fields), NO_INFO)


class NodeCoordinateQuery(CoordinatesQuery):
    """A query for the coordinate of one node."""

    __slots__ = ("node",)

    def __init__(self, node: str, segment: str) -> None:
        super().__init__(segment)
        self.node = node

    def evaluate(self, store: Store) -> tuple[int, Response]:
        found = store.catalog.coordinate(self.node)
        if found is None or self.segment:
            return self.index(store), Response(404)
        as_written = msgspec.structs.replace(found, node=self.node)
        return self.index(store), Response(200, json.encode([node_fields(as_written)]), JSON_HEAD, True)


def nodes(call: Call) -> CoordinatesQuery:
    return CoordinatesQuery(call.query.get("segment"))


def node(call: Call) -> CoordinatesQuery:
    return NodeCoordinateQuery(call.argument_text, call.query.get("segment"))


def datacenters(call: Call) -> Response:
    return json_response(
        [
            {"Datacenter": name, "AreaID": "wan", "Coordinates": [node_fields(one) for one in servers]}
            for name, servers in call.api.backend.agent.wan_coordinates().items()
        ]
    )


def update(call: Call) -> Response:
    """Queues a node's coordinate for the next batched write, which drops the coordinates of unknown nodes."""
    fields = call.fields
    coord = fields.get("coord", {})
    vec = coord.get("vec", [])
    numbers = [coord.get(name, 0.0) for name in ("error", "adjustment", "height")]
    if len(vec) != DIMENSIONS:
        raise CallerError("incompatible coordinate", 500)
    if not all(map(math.isfinite, [*vec, *numbers])):
        raise CallerError("invalid coordinate", 500)
    call.api.backend.agent.update_coordinate(Coordinate(fields.get("node", ""), vec, *numbers))
    return EMPTY


COORDINATES = list_of({"type": "object", "properties": properties(COORDINATE)})

ROUTES = (
    Route(
        "/v1/coordinate/datacenters",
        GET=GlobalEndpoint(
            datacenters, "Where the servers of each datacenter are", "", response_schema=list_of(ANY_OBJECT)
        ),
    ),
    Route("/v1/coordinate/nodes", GET=BlockingRead(nodes, "Where all nodes are", "node:read", "segment", COORDINATES)),
    Route(
        "/v1/coordinate/node/{node}",
        GET=BlockingRead(
            node,
            "Where a node is",
            "node:read",
            "segment",
            COORDINATES,
            resource=argument,
            statuses={404: "The node has no coordinate"},
        ),
    ),
    Route(
        "/v1/coordinate/update",
        PUT=Write(
            update,
            "Sets where a node is, within seconds",
            "node:write",
            body=Body(Reader(UPDATE, go="CoordinateUpdateRequest")),
            resource=body_field("node"),
        ),
    ),
)
