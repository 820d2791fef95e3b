"""Reads a service's instances, or its Connect instances, from the catalog for the topics of the change feed."""

from pyconsul.model.catalog import Health
from pyconsul.model.config_entry import TERMINATING
from pyconsul.state.catalog import size_of
from pyconsul.state.changes.feed import CONNECT, SERVICE
from pyconsul.state.store import Store

InstanceKey = tuple[str, str]


class ServiceHealth:
    """The change feed's ``Source`` for the instances of a service, each with its node and checks.

    With ``connect``, it reads the instances that provide the service over Connect instead.
    """

    def __init__(self, store: Store, name: str, *, connect: bool = False) -> None:
        self._service = name.lower()
        self.name = (CONNECT if connect else SERVICE, self._service)
        self._connect = connect
        self._catalog = store.catalog

    def keys(self) -> list[InstanceKey]:
        own = self._catalog.service_table.keys_with("connect" if self._connect else "name", self._service)
        return own + self.gateway_keys()

    def gateway_keys(self) -> list[InstanceKey]:
        gateways = self._catalog.gateway_instances(TERMINATING, self._service) if self._connect else ()
        return list(map(self._catalog.service_table.key_of, gateways))

    def read(self, key: InstanceKey) -> Health | None:
        return self._catalog.health(key, self._service, connect=self._connect)

    def index(self) -> int:
        return (self._catalog.connect_index if self._connect else self._catalog.service_index)(self._service)

    def size(self, item: Health) -> int:
        return size_of(item)
