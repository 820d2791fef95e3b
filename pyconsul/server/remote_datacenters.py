"""The interface for queries to remote datacenters: DNS lookups, prepared query failover, keyring and usage."""

from __future__ import annotations

from collections.abc import Collection
from typing import Any, NamedTuple, Protocol

from pyconsul.model.catalog import Health
from pyconsul.model.prepared_query import PreparedQuery
from pyconsul.server.backend import KeyringResponse


class LookupResult(NamedTuple):
    """What a lookup found, and in which datacenter. The addresses are not translated.

    ``service``, ``ttl``: of the prepared query, if one was executed; ``ttl`` is a duration, or empty for the service's
    TTL. ``tried``: the number of datacenters that it failed over to.
    """

    instances: Collection[Health]
    datacenter: str
    service: str = ""
    ttl: str = ""
    tried: int = 0


class RemoteDatacenters(Protocol):
    """The remote datacenters. Each query raises PyconsulError."""

    def knows(self, datacenter: str) -> bool: ...

    async def node(self, datacenter: str, name: str, secret: str) -> LookupResult:
        """The node, with an empty service; no instances if it does not exist."""

    async def service(self, datacenter: str, name: str, tag: str, connect: bool, secret: str) -> LookupResult: ...

    async def execute(self, datacenter: str, name: str, secret: str) -> LookupResult:
        """Executes the prepared query of this name there."""

    async def keyring(self, operation: str, key: str, relay_factor: int, secret: str) -> list[KeyringResponse]:
        """Lists or changes the gossip keys of each datacenter's LAN pool."""

    async def usage(self, secret: str) -> dict[str, Any]:
        """The usage counts of each datacenter."""

    async def fail_over(self, query: PreparedQuery, secret: str, limit: int = 0) -> LookupResult | None:
        """The result from the first failover datacenter that has instances. None: the query has no failover."""
