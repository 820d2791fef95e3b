"""Binds the RPC methods behind Consul's web UI to their API endpoints."""

from typing import Any

from pyconsul.api.call import Call
from pyconsul.api.catalog.ui import Summaries, encoded_by_name, join_summaries
from pyconsul.api.chunked_json import Chunks, chunked_response
from pyconsul.api.mesh.topology import Neighbours, Topology, check_kind, encode_topology
from pyconsul.errors import DecodeError
from pyconsul.net.http.response import Response
from pyconsul.rpc.consul import mesh_reads, responses, service_dump, shapes
from pyconsul.rpc.consul.methods import render
from pyconsul.rpc.consul.methods.binding import Rows, RpcBinding
from pyconsul.rpc.consul.methods.catalog import unless_of_peer
from pyconsul.rpc.consul.methods.mappings import FieldMap, Fields, checked, path, text
from pyconsul.rpc.wire.argument import Argument
from pyconsul.system.time_slices import in_batches

_UI = "GET /v1/internal/ui"
_NODE = responses.form(
    "ID Node Address TaggedAddresses Meta Services Checks",
    Services=responses.each(responses.service_as_stored), Checks=responses.each(responses.check_as_stored),
)  # fmt: skip
_OF_KIND = FieldMap(
    ("kind",), lambda argument: [("kind", argument.text("ServiceKind"))] if argument.flag("UseServiceKind") else ()
)
"""The mapping of the service kind filter. An empty kind is passed on, too, because it selects ordinary services."""


def _decode_gateway(argument: Argument) -> bytes:
    names = [entry.data("Name") for entry in argument.part("Match").parts("Entries")]
    if len(names) != 1:
        raise DecodeError(f"Expected 1 gateway name, got {len(names)}")
    return names[0]


def _encode_gateway(call: Call) -> Fields:
    return {"Match": {"Type": "destination", "Entries": [{"Namespace": "default", "Name": call.argument_text}]}}


def _node(call: Call, nodes: Any, reply: Fields) -> Response:
    return render.read(_NODE, mode=False, or_404=True)(call, nodes and nodes[0], reply)


def _summaries(call: Call, instances: Any, reply: Fields) -> Response:
    def steps() -> Chunks:
        summaries = Summaries()
        # A service behind a gateway has a row for each pair of gateway link and instance, or one row without an
        # instance. Each instance must be counted once.
        rows = {(row["Node"]["Node"], row["Service"]["ID"]): row for row in instances or () if row.get("Node")}
        yield from in_batches(list(rows.values()), lambda part: summaries.add(map(responses.health, part)))
        links = [row["GatewayService"] for row in instances or () if row.get("GatewayService")]
        yield from in_batches(links, lambda part: summaries.add_linked(call, map(responses.readable, part)))
        encoded: dict[str, bytes] = {}
        yield from in_batches(summaries.sorted(), lambda part: encoded.update(encoded_by_name(part)))
        yield from join_summaries(encoded, reply.get("Gateways") or ())

    return chunked_response(steps(), render.reply_info(reply))


def _topology(call: Call, value: Any, reply: Fields) -> Response:
    found = responses.readable(value or {})
    upstreams, downstreams = (
        Neighbours(
            list(map(responses.health, found[f"{end}s"] or ())),
            found[f"{end}Decisions"] or {},
            found[f"{end}Sources"] or {},
        )
        for end in ("Upstream", "Downstream")
    )
    topology = Topology(found["MetricsProtocol"] or "", bool(found["TransparentProxy"]), upstreams, downstreams)
    info = render.reply_info(reply)
    return chunked_response(encode_topology(topology, call.datacenter, filtered_by_acls=info.filtered_by_acls), info)


ROWS: Rows = (
    *unless_of_peer(RpcBinding("Internal.NodeInfo", f"{_UI}/node/{{node}}", path("Node"),
                               field="Dump", shape=shapes.node_in_list, may_miss=True, respond=_node)),
    *unless_of_peer(RpcBinding("Internal.NodeDump", f"{_UI}/nodes",
                               field="Dump", shape=shapes.NODE_DUMP, respond=render.read(_NODE, mode=False))),
    *unless_of_peer(RpcBinding("Internal.ServiceDump", f"{_UI}/services", _OF_KIND,
                               served_by=f"GET {service_dump.PATH}",
                               field="Nodes", respond=_summaries)),
    *unless_of_peer(RpcBinding("Internal.GatewayServiceDump", f"{_UI}/gateway-services-nodes/{{gateway}}",
                               path("ServiceName"), served_by=f"GET {mesh_reads.BEHIND_GATEWAY}",
                               field="Dump", shape=shapes.INSTANCE, respond=_summaries)),
    RpcBinding("Internal.ServiceTopology", f"{_UI}/service-topology/{{service}}", path("ServiceName"),
               checked(check_kind), text("kind", "ServiceKind"), served_by=f"GET {mesh_reads.TOPOLOGY}",
               field="ServiceTopology", shape=shapes.TOPOLOGY, respond=_topology),
    RpcBinding("Internal.GatewayIntentions", f"{_UI}/gateway-intentions/{{gateway}}",
               FieldMap((), _decode_gateway, _encode_gateway, "argument"),
               field="Intentions", shape=shapes.INTENTION, respond=render.read(responses.INTENTION, mode=False)),
    RpcBinding("Internal.CatalogOverview", f"{_UI}/catalog-overview", respond=render.plain(responses.OVERVIEW)),
)  # fmt: skip
