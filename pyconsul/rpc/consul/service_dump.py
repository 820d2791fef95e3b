"""Internal endpoints without an HTTP path: all service instances, for an agent's web UI (``Internal.ServiceDump``); the
instances at an address, for its DNS; prepared queries of other datacenters (``PreparedQuery.ExecuteRemote``).
"""

from __future__ import annotations

from pyconsul.api.bodies import Body
from pyconsul.api.catalog.health import service_dump
from pyconsul.api.catalog.lists import at_address
from pyconsul.api.catalog.prepared_queries import FIELDS, ExecuteRemoteQuery, PreparedRead
from pyconsul.api.endpoint import BlockingRead, Route
from pyconsul.api.guards import filtered
from pyconsul.codec.filters import Filters
from pyconsul.model.catalog import HEALTH

PATH = "/service-dump"
ROUTE = Route(
    PATH,
    GET=BlockingRead(
        service_dump, "All instances of services", "service:read node:read", "kind", filters=Filters(HEALTH)
    ),
)
AT_ADDRESS_PATH = "/services-at/{address}"
AT_ADDRESS = Route(
    AT_ADDRESS_PATH,
    GET=BlockingRead(
        at_address, "The instances at an address", "service:read node:read", "node-meta near merge-central-config"
    ),
)
FOR_OTHERS_PATH = "/query-of-others"
FOR_OTHERS = Route(
    FOR_OTHERS_PATH,
    POST=PreparedRead(
        ExecuteRemoteQuery,
        "What a query of another datacenter finds here",
        "service:read node:read",
        body=Body(FIELDS),
        guard=filtered,
    ),
)
