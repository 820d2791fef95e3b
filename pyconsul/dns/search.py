"""Finds the healthy instances for a service name or prepared query."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from typing import NamedTuple

from pyconsul.dns import names
from pyconsul.model.catalog import CRITICAL, WARNING, Check, Health, Service
from pyconsul.model.prepared_query import PreparedQuery
from pyconsul.state.cache import Cache
from pyconsul.state.catalog import Catalog
from pyconsul.state.store import Store
from pyconsul.system.time_slices import in_batches

CACHE_BYTES_MAX = 48 * 1024 * 1024
INSTANCE_BYTES = 256
"""Estimated memory per instance in a cached list."""


class QueryResult(NamedTuple):
    """The result of a prepared query. ``ttl``: a duration; "" for the service's TTL."""

    instances: list[Health]
    service: str
    ttl: str


class SearchPending(Exception):
    """The question cannot be answered yet: ``steps`` must run first, yielding to the event loop in between."""

    def __init__(self, steps: Iterator[bytes]) -> None:
        super().__init__()
        self.steps = steps


class FailoverNeededError(Exception):
    """A prepared query found no instance in this datacenter, and has a failover policy."""

    def __init__(self, query: PreparedQuery) -> None:
        super().__init__()
        self.query = query


class IncrementalSearches:
    """The searches of one question, which is evaluated again after each has finished."""

    def __init__(self) -> None:
        self.learned: set[str] = set()
        """The tokens of prepared queries that were already fetched."""
        self._found: dict[Hashable, tuple[Hashable, list[Health]]] = {}

    def search(
        self,
        name: Hashable,
        version: Hashable,
        services: Callable[[], list[Service]],
        find: Callable[[Sequence[Service]], Iterable[Health]],
        in_order: Callable[[list[Health]], list[Health]] = list,
    ) -> tuple[Hashable, list[Health]]:
        """The results of ``find`` for all services, with their version. Raises ``SearchPending`` if there are many."""
        if name not in self._found:
            found: list[Health] = []
            self._found[name] = version, found

            def take_steps() -> Iterator[bytes]:
                yield from in_batches(services(), lambda part: found.extend(find(part)))
                found[:] = in_order(found)

            steps = take_steps()
            for _ in steps:
                raise SearchPending(steps)
        return self._found[name]


class InstanceCache:
    """Caches the healthy instances of a service until it changes."""

    def __init__(self) -> None:
        self._cache: Cache[list[Health]] = Cache(CACHE_BYTES_MAX)

    def healthy(
        self, store: Store, wanted: names.ParsedName, only_passing: bool, searches: IncrementalSearches
    ) -> Sequence[Health]:
        """In the order of the catalog. Raises ``SearchPending``."""
        catalog = store.catalog
        index: object = catalog.service_index(wanted.name)
        if wanted.kind != names.SERVICE:
            index = (catalog.nodes_index, catalog.services_index, catalog.checks_index)
        key = (wanted.kind, wanted.name, wanted.tag, only_passing, store.viewer)
        version = (store.epoch, index)
        found = self._cache.find(key, version)
        if found is None:
            version_found, found = searches.search(
                key,
                version,
                lambda: _services(catalog, wanted),
                lambda part: _healthy(catalog, part, wanted.tag, only_passing),
            )
            if found:  # questions for nonexistent names must not evict the others
                self._cache.put(key, version_found, found, len(found) * INSTANCE_BYTES)
        return found


def _services(catalog: Catalog, wanted: names.ParsedName) -> list[Service]:
    if wanted.kind == names.SERVICE:
        return catalog.instances(wanted.name)
    return catalog.connect_instances(wanted.name) if wanted.kind == names.CONNECT else []


def is_healthy(checks: Iterable[Check], only_passing: bool) -> bool:
    bad = (CRITICAL, WARNING) if only_passing else (CRITICAL,)
    return all(check.status not in bad for check in checks)


def _healthy(catalog: Catalog, services: Iterable[Service], wanted_tag: str, only_passing: bool) -> Iterator[Health]:
    for service in services:
        if wanted_tag and all(tag.lower() != wanted_tag for tag in service.tags or ()):
            continue
        node = catalog.node(service.node)
        checks = catalog.checks_of_instance(service.node, service.id)
        if node is not None and is_healthy(checks, only_passing):
            yield Health(node, service, checks)


class Lookups(NamedTuple):
    """The lookups for one question. ``execute``: runs the prepared query of a name; None if there is none."""

    instances: Callable[[names.ParsedName], Sequence[Health]]
    execute: Callable[[str], QueryResult | None]
