"""Executes prepared queries: selects and sorts the matching instances."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import NamedTuple

from pyconsul.model.catalog import CRITICAL, PASSING, Check, Health, Service
from pyconsul.model.prepared_query import ServiceQuery
from pyconsul.state.catalog import Catalog
from pyconsul.state.distance import nearest_first

NEAR_AGENT, NEAR_IP = "_agent", "_ip"
"""The special values of ``near``, instead of a node name."""


class QuerySource(NamedTuple):
    """Where a query comes from: the node of the agent that received it, and the client's address."""

    node: str
    address: str


def candidates(catalog: Catalog, query: ServiceQuery) -> list[Service]:
    """Returns all instances of a prepared query's service, before the query's filters are applied."""
    if query.peer:
        return []  # Without cluster peering, no peer can export services.
    return (catalog.connect_instances if query.connect else catalog.instances)(query.service)


def matching_instances(catalog: Catalog, query: ServiceQuery, services: Iterable[Service]) -> Iterator[Health]:
    """Yields the instances that pass the query's filters on metadata, tags and health."""
    for service in services:
        node = catalog.node(service.node)
        if node is None or not (
            _has_all(node.meta, query.node_meta)
            and _has_all(service.meta, query.service_meta)
            and _tags_match(service.tags or (), query.tags or ())
        ):
            continue
        checks = catalog.checks_of_instance(service.node, service.id)
        if _is_healthy(checks, query):
            yield Health(node, service, checks)


def sort_instances(
    catalog: Catalog, query: ServiceQuery, asker: QuerySource, random: Callable[[], float], found: list[Health]
) -> list[Health]:
    """Returns the instances in random order, or with ``near`` sorted by distance."""
    found = sorted(found, key=lambda health: random())  # Sorting by random keys is three times as fast as a shuffle.
    near = _near_node(catalog, query.near, asker)
    if not near:
        return found
    # The near node comes first even if it has no coordinate.
    return sorted(nearest_first(catalog, near, found), key=lambda health: health.node.node.lower() != near)


def _near_node(catalog: Catalog, near: str, asker: QuerySource) -> str:
    """Resolves ``near`` to the lower-case name of the node to measure distances from, or "" if there is none."""
    if near == NEAR_IP:
        return next((node.node.lower() for node in catalog.nodes_at(asker.address)), "")
    return (asker.node if near == NEAR_AGENT else near).lower()


def _has_all(meta: Mapping[str, str] | None, wanted: Mapping[str, str] | None) -> bool:
    return all((meta or {}).get(key) == value for key, value in (wanted or {}).items())


def _tags_match(tags: Iterable[str], wanted: Iterable[str]) -> bool:
    own = {tag.lower() for tag in tags}
    return all((tag[1:].lower() not in own) if tag.startswith("!") else (tag.lower() in own) for tag in wanted)


def _is_healthy(checks: Iterable[Check], query: ServiceQuery) -> bool:
    ignored = query.ignore_check_ids or ()
    return all(
        check.check_id in ignored or check.status == PASSING or not (query.only_passing or check.status == CRITICAL)
        for check in checks
    )
