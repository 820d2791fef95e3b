"""``/v1/internal/ui/service-topology``: the upstreams and downstreams of a service.

HTTP reference, "For web UIs".
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

from pyconsul.api.acl_filter import FilteredStore
from pyconsul.api.call import Call
from pyconsul.api.catalog.ui import SOURCE, ServiceSummary, Summaries, UiQuery, with_health
from pyconsul.api.context import Api
from pyconsul.api.endpoint import BlockingRead, Route, require_argument
from pyconsul.api.guards import argument
from pyconsul.api.mesh.chain_compiler import protocol_of
from pyconsul.api.mesh.gateways import links, links_of
from pyconsul.api.mesh.intention_match import decide, deciding_intention
from pyconsul.api.mesh.lookup import find_in
from pyconsul.api.schemas import ANY_OBJECT
from pyconsul.codec import json
from pyconsul.codec.quote import quote
from pyconsul.errors import CallerError
from pyconsul.model.catalog import Service
from pyconsul.model.config_entry import INGRESS
from pyconsul.state.catalog import CONNECT_PROXY
from pyconsul.state.store import Store

PREPARED_QUERY = "prepared_query"
"""The type of a destination that is no service."""
REGISTERED = "proxy-registration"
"""The ``Source`` of a connection: how it was found."""

Decision = dict[str, Any]


class Topology(NamedTuple):
    """``upstreams``, ``downstreams``: the intention decision for each, by service name."""

    protocol: str
    is_transparent: bool
    upstreams: dict[str, Decision]
    downstreams: dict[str, Decision]


def _kind(call: Call) -> str:
    kind = call.query.get("kind")
    if kind not in ("", INGRESS):
        raise CallerError(f"Unsupported service kind {quote(kind)}")
    return kind


def check_kind(call: Call) -> None:
    """Raises CallerError if ``kind`` is missing or has no topology."""
    if "kind" not in call.query:
        raise CallerError("Missing service kind")
    _kind(call)


def topology_finder(call: Call) -> Callable[[Store], Topology]:
    """Returns the function that computes the topology of the requested service. Raises CallerError."""
    name, kind = call.argument_text, _kind(call)
    if not call.api.config.connect.enabled:
        chain = f'failed to fetch discovery chain for "{name}": no cluster ca config setup'
        raise CallerError(f'failed to get sources for discovery chain target "{name}": {chain}', 500)

    def find(store: Store) -> Topology:
        upstreams = {link["Service"]["Name"] for link in links_of(store, name)} if kind else _upstreams(store, name)
        downstreams = set() if kind else _downstreams(store, name)
        proxies = [each for each in store.catalog.connect_instances(name) if each.kind == CONNECT_PROXY]
        return Topology(
            protocol_of(find_in(store.config_entries), name),
            bool(proxies) and all(_proxy(each).get("Mode") == "transparent" for each in proxies),
            {each: _decision(call.api, name, each) for each in upstreams},
            {each: _decision(call.api, each, name) for each in downstreams},
        )

    return find


def topology(call: Call) -> UiQuery:
    check_kind(call)
    find = topology_finder(call)

    def body(store: Store) -> bytes:
        found = find(store)
        fields = {
            "Protocol": found.protocol,
            "TransparentProxy": found.is_transparent,
            "Upstreams": _summaries(store, found.upstreams),
            "Downstreams": _summaries(store, found.downstreams),
            "FilteredByACLs": isinstance(store, FilteredStore) and store.filtered_by_acls,
        }
        return json.encode(fields)

    return UiQuery(body)


def _upstreams(store: Store, name: str) -> set[str]:
    """The upstreams that the proxies of the service are registered with."""
    return {
        destination
        for proxy in store.catalog.connect_instances(name)
        if proxy.kind == CONNECT_PROXY
        for destination in _destinations(proxy)
    }


def _downstreams(store: Store, name: str) -> set[str]:
    """Services whose proxies connect to it, and ingress gateways."""
    sources = {
        _proxy(service).get("DestinationServiceName", "")
        for service in store.catalog.services()
        if service.kind == CONNECT_PROXY and name in _destinations(service)
    }
    gateways = store.config_entries.of_kind(INGRESS)
    return sources | {
        entry.name for entry in gateways if any(link["Service"]["Name"] == name for link in links(store, entry))
    }


def _proxy(service: Service) -> dict[str, Any]:
    return service.proxy or {}


def _destinations(proxy: Service) -> Iterator[str]:
    for upstream in _proxy(proxy).get("Upstreams") or []:
        if upstream.get("DestinationType") != PREPARED_QUERY:
            yield upstream.get("DestinationName", "")


def _summaries(store: Store, decisions: dict[str, Decision]) -> list[dict[str, Any]]:
    """Summaries of the services at the other end of connections, and whether each is allowed."""
    services = [each for each in store.catalog.services() if each.service in decisions]
    return [
        {**summary, "Source": REGISTERED, "Intention": decisions[summary["Name"]]}
        for summary in map(ServiceSummary.serialize, Summaries(with_health(store, services)).sorted())
        if summary["Name"] in decisions
    ]


def _decision(api: Api, source: str, destination: str) -> Decision:
    rule = deciding_intention(api.consensus.store, source, destination)
    entry, fields = rule if rule is not None else (None, {})
    return {
        "DefaultAllow": api.config.acl.policy_in_force == "allow",
        "Allowed": decide(api, source, destination).authorized,
        "HasPermissions": bool(fields.get("Permissions")),
        "ExternalSource": ((entry.fields.get("Meta") if entry is not None else None) or {}).get(SOURCE, ""),
        "HasExact": entry is not None and "*" not in (entry.name, fields["Name"]),
    }


ROUTES = (
    Route(
        "/v1/internal/ui/service-topology/{service}",
        GET=BlockingRead(
            topology,
            "The services that a service connects to, and those that connect to it",
            "service:read",
            "kind",
            ANY_OBJECT,
            resource=argument,
            check=require_argument("Missing service name"),
        ),
    ),
)
