"""Finds the healthy instances for a service name or prepared query."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence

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
INSTANCE_BYTES = 1024
"""The memory per instance in a cached list, once the instance is gone and only the list keeps its addresses alive."""
CACHE_SHARE = 2
"""One service may fill half of the cache, which is about 24,500 instances. The largest lists take longest to find."""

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


class InstanceCache:
    """Caches the healthy instances of a service until it changes.

    The entry of a removed service stays until it is evicted. So an instance has only the fields that DNS answers need:
    no tags, metadata or proxy settings, and no outputs of checks.
    """

    def __init__(self) -> None:
        self._cache: Cache[list[Health]] = Cache(CACHE_BYTES_MAX, CACHE_SHARE)

    def healthy(self, store: Store, wanted: names.ParsedName, only_passing: bool) -> list[Health] | Search:
        """Returns a service's healthy instances in catalog order, or an async function that finds them if there are
        many.
        """
        catalog = store.catalog
        index: object = catalog.service_index(wanted.name)
        if wanted.kind != names.SERVICE:
            index = (catalog.nodes_index, catalog.services_index, catalog.checks_index, store.config_entries.index)
        # Client agents often have a token each. All tokens that may read the whole catalog share their entries.
        is_limited = isinstance(store.viewer, Authorizer) and not store.viewer.reads_catalog
        key = (wanted.kind, wanted.name, wanted.tag, only_passing, store.viewer_key if is_limited else None)
        version = (store.epoch, index)
        cached = self._cache.find(key, version)
        if cached is not None:
            return cached

        def keep(found: list[Health]) -> list[Health]:
            if found:  # Queries for nonexistent services must not evict useful cache entries.
                self._cache.put(key, version, found, len(found) * INSTANCE_BYTES)
            return found

        return search(_services(store, wanted), lambda part: _healthy(catalog, part, wanted.tag, only_passing), keep)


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
        checks = catalog.checks_of_instance(service.node, service.id)
        if node is None:
            continue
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
