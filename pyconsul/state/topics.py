"""The sources of the change feed's topics: a service's instances, its Connect instances, and a key."""

from __future__ import annotations

from pyconsul.model.catalog import Health
from pyconsul.model.kv import KVEntry
from pyconsul.state.catalog import connect_name
from pyconsul.state.feed import CONNECT, ITEM_BYTES, KEY, SERVICE
from pyconsul.state.store import Store

InstanceKey = tuple[str, str]


class ServiceHealth:
    """The instances of a service, each with its node and checks. ``connect``: those that provide it over Connect."""

    def __init__(self, store: Store, name: str, *, connect: bool = False) -> None:
        self.kind = CONNECT if connect else SERVICE
        self.name = name.lower()
        self._connect = connect
        self._catalog = store.catalog

    def keys(self) -> list[InstanceKey]:
        return self._catalog.service_table.keys_with("connect" if self._connect else "name", self.name)

    def read(self, key: InstanceKey) -> Health | None:
        catalog = self._catalog
        service, node = catalog.service_table.get(key), catalog.node_table.get(key[0])
        if service is None or node is None:
            return None
        if self.name != (connect_name(service) if self._connect else service.service.lower()):
            return None
        return Health(node, service, catalog.checks_of_instance(*key))

    def index(self) -> int:
        return (self._catalog.connect_index if self._connect else self._catalog.service_index)(self.name)

    def size(self, item: Health) -> int:
        texts = [*(item.service.tags or ()), *(item.service.meta or {}).values(), *(item.node.meta or {}).values()]
        checks = sum(ITEM_BYTES // 2 + len(check.output) + len(check.notes) for check in item.checks)
        return ITEM_BYTES + sum(map(len, texts)) + checks


class KeyValue:
    """One key of the key/value store."""

    kind = KEY

    def __init__(self, store: Store, name: bytes) -> None:
        self.name = name
        self._kv = store.kv

    def keys(self) -> list[bytes]:
        return [self.name]

    def read(self, key: bytes) -> KVEntry | None:
        return self._kv.get(key)

    def index(self) -> int:
        return self._kv.index_of_key(self.name)

    def size(self, item: KVEntry) -> int:
        return ITEM_BYTES + len(item.key) + len(item.value)
