"""``/v1/internal/ui/instance-search``: finds service instances for the web UI's search (docs/design/ui.md).

Consul has no such endpoint. Consul's lists can be filtered but not limited in length, so a short search term would
return the whole catalog.
"""

from collections.abc import Sequence
from typing import NamedTuple

from pyconsul.api.acl_filter import AclFilter
from pyconsul.api.call import Call
from pyconsul.api.endpoint import Route, UiRead
from pyconsul.api.guards import filtered
from pyconsul.api.schemas import ANY_OBJECT
from pyconsul.api.state_query import read_info
from pyconsul.codec.host_port import join_host_port
from pyconsul.errors import CallerError
from pyconsul.model.catalog import Service
from pyconsul.net.http.response import Response, json_response
from pyconsul.system.time_slices import in_batches

INSTANCE_SEARCH = "/v1/internal/ui/instance-search"
RESULTS_MAX = 100
WORDS_MAX = 32


class SearchHit(NamedTuple):
    """A service instance that matches a search. Better matches sort first."""

    rank: int
    id: str
    node: str
    service: str
    address: str
    tags: Sequence[str]


def _rank(word: str, service_id: str, host: str, address: str) -> int:
    if word in (service_id, host, address):
        return 0
    return 1 if service_id.startswith(word) else 2


def _check_words(call: Call) -> None:
    count = len(call.query.all("has")) + len(call.query.all("lacks"))
    if count > WORDS_MAX:
        raise CallerError(f"Too many words: {count}. Search for at most {WORDS_MAX}")


async def search(call: Call) -> Response:
    """Finds service instances by ID, address with port, and tags, ignoring case.

    An instance must contain every ``has`` parameter, and no ``lacks`` parameter.
    """
    wanted, unwanted = ([word.lower() for word in call.query.all(name)] for name in ("has", "lacks"))
    meta = await call.read()
    catalog, acl_filter = call.api.consensus.store.catalog, AclFilter(call.access)
    best: list[SearchHit] = []
    total = 0

    def find(some: Sequence[Service]) -> None:
        nonlocal total
        for service in acl_filter.rows(some):
            node = catalog.node(service.node)
            if node is None or acl_filter.node(node) is None:
                continue
            host, tags = service.address or node.address, service.tags or ()
            address = join_host_port(host, service.port) if service.port else host
            text = "\n".join((service.id, address, *tags)).lower()
            if all(map(text.__contains__, wanted)) and not any(map(text.__contains__, unwanted)):
                total += 1
                rank = _rank(wanted[0] if wanted else "", service.id.lower(), host.lower(), address.lower())
                best.append(SearchHit(rank, service.id, node.node, service.service, address, tags))
        best.sort()
        del best[RESULTS_MAX:]

    for _ in in_batches(catalog.services(), find):
        await call.caller.time_slices.next()
    instances = [
        {"ID": each.id, "Service": each.service, "Node": each.node, "Address": each.address, "Tags": list(each.tags)}
        for each in best
    ]
    info = acl_filter.report(read_info(catalog.node_services_index, meta))
    return json_response({"Total": total, "Instances": instances}, info=info)


ROUTES = (
    Route(
        INSTANCE_SEARCH,
        GET=UiRead(
            search,
            "Finds service instances by ID, address or tag, for the web UI",
            "node:read service:read",
            "has lacks",
            ANY_OBJECT,
            guard=filtered,
            check=_check_words,
            is_abortable=True,
        ),
    ),
)
