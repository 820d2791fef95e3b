"""Cluster peering is not supported: ``/v1/peerings`` responds as Consul does when there are no peerings."""

from pyconsul.api.call import Call
from pyconsul.api.catalog.queries import CatalogQuery, watch_tables
from pyconsul.api.endpoint import BlockingRead, Route
from pyconsul.api.schemas import ANY_OBJECT, list_of


def peerings(call: Call) -> CatalogQuery:
    return CatalogQuery(
        call.options.mode, index=lambda store: 1, watch=watch_tables("peerings"), body=lambda store: b"[]"
    )


ROUTES = (
    Route(
        "/v1/peerings",
        GET=BlockingRead(
            peerings, "The clusters it shares services with: none", "peering:read", response_schema=list_of(ANY_OBJECT)
        ),
    ),
)
