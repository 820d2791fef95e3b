"""The service names whose ACL rules decide what a token sees of one service.

That is usually one name. But lookups ignore case whereas ACL rules do not, and the checks of a renamed instance keep
the old name until they are written again. A token that may read all these names, and all nodes, sees the whole service.
So it can share its results with all other such tokens (``Store.for_service``).
"""

from collections.abc import Hashable
from typing import NamedTuple

from pyconsul.state.cache import Cache
from pyconsul.state.catalog import Catalog
from pyconsul.state.derived import ROWS_PER_UPDATE

CACHE_BYTES_MAX = 16 * 1024 * 1024


class _Names(NamedTuple):
    """The names as of one index of the service, and the position of ``Catalog.changed_nodes`` at that time."""

    names: frozenset[str]
    version: int
    position: int


class ServiceNames:
    """Finds and caches the names in the rows of each service that is asked for."""

    def __init__(self, catalog: Catalog) -> None:
        self._catalog = catalog
        self._cache: Cache[_Names] = Cache(CACHE_BYTES_MAX)

    def of(self, service: str, epoch: Hashable) -> frozenset[str]:
        """Returns every service name that occurs in the instances of a service, in their checks, or in its checks.

        The result may also have a name that has just vanished. ``epoch`` is that of the store.
        """
        catalog, key = self._catalog, service.lower()
        known, index = self._cache.find(key, epoch), catalog.service_index(key)
        if known is not None and known.version == index:
            return known.names
        changed = None
        if known is not None and len(known.names) == 1:  # Whether a second name has gone, only all rows can tell.
            most = catalog.service_table.count("name", key) // ROWS_PER_UPDATE
            changed = catalog.changed_nodes.since(known.position, most)
        if known is None or changed is None:
            names = self._on_node(key, None)
        else:
            names = known.names.union(*(self._on_node(key, node) for node in changed))
        if names:  # Requests for services that do not exist must not evict the others.
            size = len(key) + sum(map(len, names))
            self._cache.put(key, epoch, _Names(names, index, catalog.changed_nodes.position), size)
        return names

    def _on_node(self, service: str, node: str | None) -> frozenset[str]:
        """Returns the names in the service's rows on one node, or with None on all."""
        catalog = self._catalog
        instances, checks = catalog.instances(service, node), catalog.checks_of_service(service, node)
        for instance in instances:
            checks += catalog.check_table.find("instance", catalog.service_table.key_of(instance))
        of_checks = {check.service_name for check in checks if check.service_id}
        return frozenset({instance.service for instance in instances} | of_checks)
