"""The reads that Consul's agents need for proxies, gateways and the web UI, and that the HTTP API lacks.

They are internal endpoints, so that they support blocking queries; HTTP has no paths for them.
"""

from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Any

from pyconsul.api.call import Call
from pyconsul.api.catalog.as_json import serialize_health
from pyconsul.api.catalog.queries import CatalogQuery, watch_tables
from pyconsul.api.catalog.ui import GatewayQuery, UiQuery, with_health
from pyconsul.api.chunked_json import Chunks, encode_rows
from pyconsul.api.endpoint import BlockingRead, Read, Route, require_argument
from pyconsul.api.guards import argument
from pyconsul.api.mesh.connect_ca import check_enabled
from pyconsul.api.mesh.gateways import Link
from pyconsul.api.mesh.intention_match import allowed_destinations
from pyconsul.api.mesh.topology import Topology, topology_query
from pyconsul.codec import json
from pyconsul.model.catalog import CONSUL_SERVICE, Health
from pyconsul.model.config_entry import SERVICE_DEFAULTS, is_destination
from pyconsul.net.http.response import Response, json_response
from pyconsul.state.store import Store
from pyconsul.system.time_slices import in_batches

NO_PEERINGS = "this server has no peerings with other clusters"

Names = Callable[[Store], Iterable[str]]


def _named(names: Iterable[str]) -> bytes:
    return json.encode([{"Name": name} for name in names])


def _instances(store: Store, name: str) -> list[Health]:
    return list(with_health(store, store.catalog.instances(name)))


def _read_names(call: Call, body: Callable[[Store], bytes]) -> CatalogQuery:
    """Builds a blocking query for a list of service names.

    Updates of health checks do not wake the query, because they are frequent and proxies watch these lists all the
    time.
    """
    return CatalogQuery(
        call.options.mode,
        index=lambda store: max(store.catalog.services_index, store.config_entries.index),
        watch=watch_tables("services", "config"),
        body=body,
    )


def service_names(call: Call) -> CatalogQuery:
    return _read_names(call, lambda store: _named(sorted({each.service for each in store.catalog.services()})))


def gateway_service_dump(call: Call) -> UiQuery:
    """Lists the instances of each service behind a gateway. A service without instances still gets one row."""

    def show(store: Store, links: list[Link]) -> Chunks:
        found: list[tuple[dict[str, Any], Health | None]] = []

        def add(some: Sequence[dict[str, Any]]) -> None:
            for link in some:
                instances: Sequence[Health | None] = _instances(store, link["Service"]["Name"]) or [None]
                found.extend((link, instance) for instance in instances)

        yield from in_batches(links, add)
        yield from encode_rows(found, _gateway_row)

    return GatewayQuery(call, show)


def _gateway_row(row: tuple[dict[str, Any], Health | None]) -> dict[str, Any]:
    link, instance = row
    return {**(serialize_health(instance) if instance is not None else {}), "GatewayService": link}


def service_gateways(call: Call) -> UiQuery:
    """Lists the instances of the gateways of the requested kind that route to a service."""
    name, kind = call.argument_text, call.query.get("kind")

    def body(store: Store) -> Chunks:
        return encode_rows(list(with_health(store, store.catalog.gateway_instances(kind, name))), serialize_health)

    return UiQuery(body)


def _by_intentions(candidates: Names) -> Callable[[Call], CatalogQuery]:
    def upstreams(call: Call) -> CatalogQuery:
        check_enabled(call.api)
        name = call.argument_text

        def body(store: Store) -> bytes:
            found = sorted({*candidates(store)} - {name, CONSUL_SERVICE})
            return _named(allowed_destinations(call.api, name, found))

        return _read_names(call, body)

    return upstreams


def _services(store: Store) -> Iterable[str]:
    return (each.service for each in store.catalog.services() if not each.kind)


def _destinations(store: Store) -> Iterable[str]:
    """Returns the names of the destinations outside the mesh, which service-defaults entries define."""
    return (entry.name for entry in store.config_entries.of_kind(SERVICE_DEFAULTS) if is_destination(entry))


def topology(call: Call) -> UiQuery:
    def encode(store: Store, found: Topology) -> Chunks:
        result: dict[str, Any] = {"MetricsProtocol": found.protocol, "TransparentProxy": found.is_transparent}
        for end, neighbours in (("Upstream", found.upstreams), ("Downstream", found.downstreams)):
            instances: list[dict[str, Any]] = []
            yield from in_batches(neighbours.instances, partial(_add_serialized, instances))
            result |= {
                f"{end}s": instances,
                f"{end}Decisions": neighbours.decisions,
                f"{end}Sources": neighbours.sources,
            }
        yield json.encode(result)

    return topology_query(call, encode)


def _add_serialized(to: list[dict[str, Any]], instances: Iterable[Health]) -> None:
    to.extend(map(serialize_health, instances))


def virtual_address(call: Call) -> Response:
    """Responds with an empty address, because pyconsul gives services no virtual IPs."""
    return json_response("")


def empty_peering_read(empty: Any) -> Callable[[Call], CatalogQuery]:
    """Returns a handler that reads imported or exported services, and always responds with ``empty``.

    There are no cluster peerings, so a blocking query always waits until it times out.
    """

    def read(call: Call) -> CatalogQuery:
        return CatalogQuery(
            call.options.mode, lambda store: 1, watch_tables("peerings"), lambda store: json.encode(empty)
        )

    return read


SERVICE_NAMES = "/service-names"
BEHIND_GATEWAY = "/behind-gateway/{gateway}"
GATEWAYS_OF = "/gateways-of/{service}"
UPSTREAMS = "/upstreams/{service}"
DESTINATIONS = "/destinations/{service}"
TOPOLOGY = "/topology/{service}"
VIRTUAL_ADDRESS = "/virtual-address/{service}"
FROM_PEERS = "/from-peers"
FOR_PEERS = "/for-peers"

_HAS_SERVICE = require_argument("Must provide a service name")
_HAS_GATEWAY = require_argument("Must provide gateway name")

ROUTES = (
    Route(SERVICE_NAMES, GET=BlockingRead(service_names, "The names of all services", "service:read")),
    Route(
        BEHIND_GATEWAY,
        GET=BlockingRead(
            gateway_service_dump,
            "The instances behind a gateway",
            "service:read",
            resource=argument,
            check=_HAS_GATEWAY,
        ),
    ),
    Route(
        GATEWAYS_OF,
        GET=BlockingRead(
            service_gateways,
            "The gateways that lead to a service",
            "service:read",
            "kind",
            resource=argument,
            check=_HAS_GATEWAY,
        ),
    ),
    Route(
        UPSTREAMS,
        GET=BlockingRead(
            _by_intentions(_services), "What a service may connect to", "service:read", check=_HAS_SERVICE
        ),
    ),
    Route(
        DESTINATIONS,
        GET=BlockingRead(
            _by_intentions(_destinations), "What a service may connect to outside", "service:read", check=_HAS_SERVICE
        ),
    ),
    Route(
        TOPOLOGY,
        GET=BlockingRead(
            topology,
            "The instances that a service is connected with",
            "service:read",
            "kind",
            resource=argument,
            check=_HAS_SERVICE,
        ),
    ),
    Route(
        VIRTUAL_ADDRESS,
        GET=Read(virtual_address, "The address for transparent proxies", "service:read", resource=argument),
    ),
    Route(FROM_PEERS, GET=BlockingRead(empty_peering_read(None), "Services of other clusters", "")),
    Route(FOR_PEERS, GET=BlockingRead(empty_peering_read({}), "Services that other clusters get", "")),
)
