"""Finds the healthy instances for a service name or prepared query."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Hashable, Iterable, Iterator, Sequence

import msgspec

from pyconsul.acl.authorizer import Authorizer
from pyconsul.dns import names
from pyconsul.model.catalog import CRITICAL, PASSING, WARNING, Check, Health, Service
from pyconsul.model.config_entry import INGRESS, TERMINATING
from pyconsul.state.cache import Cache
from pyconsul.state.catalog import Catalog
from pyconsul.state.store import Store
from pyconsul.system.gil import next_step
from pyconsul.system.time_slices import in_batches

CACHE_BYTES_MAX = 48 * 1024 * 1024
"""The limit of the cache, beyond what it counts for the addresses of the instances that are in the catalog."""
INSTANCE_BYTES = 256
"""The memory per instance in a cached list, and for the list itself."""
ADDRESSES_BYTES = 768
"""The memory for an instance's addresses. The lists of a service share them, and keep them when the instance goes."""

_ALL_PASSING: list[Check] = []
_NOT_ALL_PASSING = [Check("", "", "", WARNING)]
"""The stand-ins for an instance's checks, of which DNS needs to know only whether they all pass."""


Search = Callable[[], Awaitable[list[Health]]]


def search(
    services: list[Service],
    find: Callable[[Sequence[Service]], Iterable[Health]],
    finish: Callable[[list[Health]], list[Health]],
) -> list[Health] | Search:
    """Applies ``find`` to the services in batches, and returns the combined results passed through ``finish``.

    If there are many services, it returns an async function instead, which completes the search and yields to the event
    loop between batches.
    """
    found: list[Health] = []
    steps = in_batches(services, lambda part: found.extend(find(part)))
    if next(steps, None) is None:
        return finish(found)

    async def rest() -> list[Health]:
        for _ in steps:
            await next_step()
        return finish(found)

    return rest


class _Lists(msgspec.Struct):
    """The cached lists of one service, by tag, ``only_passing`` and permissions. ``length`` is that of all together."""

    by_question: dict[Hashable, list[Health]] = {}
    length: int = 0


class InstanceCache:
    """Caches the healthy instances of a service until it changes.

    The entry of a removed service stays until it is evicted. So an instance has only the fields that DNS answers need:
    no tags, metadata or proxy settings, and no outputs of checks. All lists of a service form one entry, so that a
    change also drops the lists for tags and tokens that never come again.
    """

    def __init__(self) -> None:
        self._cache: Cache[_Lists] = Cache(CACHE_BYTES_MAX, share=1)

    def healthy(
        self, store: Store, wanted: names.ParsedName, only_passing: bool, catalog_instances: int = 0
    ) -> list[Health] | Search:
        """Returns a service's healthy instances in catalog order, or an async function that finds them if there are
        many.

        ``catalog_instances`` is the number of all instances in the unfiltered catalog.
        """
        catalog = store.catalog
        index: object = catalog.service_index(wanted.name)
        if wanted.kind != names.SERVICE:
            index = (catalog.nodes_index, catalog.services_index, catalog.checks_index, store.config_entries.index)
        key, version = (wanted.kind, wanted.name), (store.epoch, index)
        # Client agents often have a token each. All tokens that may read the whole catalog share their lists.
        is_limited = isinstance(store.viewer, Authorizer) and not store.viewer.reads_catalog
        question = (wanted.tag, only_passing, store.viewer_key if is_limited else None)
        cached = self._cache.find(key, version)
        if cached is not None and question in cached.by_question:
            return cached.by_question[question]
        services = _services(store, wanted)

        def keep(found: list[Health]) -> list[Health]:
            lists = self._cache.find(key, version) or _Lists()
            # Queries for nonexistent services must not evict useful cache entries.
            if found and question not in lists.by_question:
                lists.by_question[question] = found
                lists.length += len(found)
                size = (lists.length + len(lists.by_question)) * INSTANCE_BYTES
                self._cache.bytes_max = CACHE_BYTES_MAX + catalog_instances * ADDRESSES_BYTES
                self._cache.put(key, version, lists, size + min(lists.length, len(services)) * ADDRESSES_BYTES)
            return found

        return search(services, lambda part: _healthy(catalog, part, wanted.tag, only_passing), keep)


def _services(store: Store, wanted: names.ParsedName) -> list[Service]:
    catalog, name = store.catalog, wanted.name
    if wanted.kind == names.SERVICE:
        return catalog.instances(name)
    is_ingress = wanted.kind == names.INGRESS
    found = catalog.gateway_instances(INGRESS, name) if is_ingress else catalog.connect_instances(name)
    if isinstance(store.viewer, Authorizer) and not store.viewer.allows("service:read", name):
        # Gateways would reveal a service that the token may not read.
        return [each for each in found if each.kind not in (INGRESS, TERMINATING)]
    return found


def is_healthy(checks: Iterable[Check], only_passing: bool) -> bool:
    bad = (CRITICAL, WARNING) if only_passing else (CRITICAL,)
    return all(check.status not in bad for check in checks)


def _healthy(catalog: Catalog, services: Iterable[Service], wanted_tag: str, only_passing: bool) -> Iterator[Health]:
    for service in services:
        if wanted_tag and all(tag.lower() != wanted_tag for tag in service.tags or ()):
            continue
        node = catalog.node(service.node)
        if node is None:
            continue
        checks = catalog.checks_of_instance(service.node, service.id)
        if all(check.status == PASSING for check in checks):
            yield Health(node, _for_dns(service), _ALL_PASSING)
        elif is_healthy(checks, only_passing):
            yield Health(node, _for_dns(service), _NOT_ALL_PASSING)


def _for_dns(service: Service) -> Service:
    """Returns a copy of an instance with only the fields that ``Zone`` reads."""
    return Service(
        "",
        "",
        service.service,
        address=service.address,
        port=service.port,
        weights_passing=service.weights_passing,
        weights_warning=service.weights_warning,
        tagged_addresses=service.tagged_addresses,
    )
