"""What other datacenters can be searched for, as this one sees them."""

from __future__ import annotations

from typing import Any, NamedTuple, Protocol

from pyconsul.model.catalog import Health
from pyconsul.model.prepared_query import PreparedQuery
from pyconsul.server.backend import KeyringAnswer


class FoundElsewhere(NamedTuple):
    """``service``, ``ttl``: of the prepared query that was executed, if it was one. ``tried``: so many datacenters."""

    instances: list[Health]
    datacenter: str
    service: str = ""
    ttl: str = ""
    tried: int = 0


class Others(Protocol):
    """The other datacenters. Each search raises PyconsulError."""

    def knows(self, datacenter: str) -> bool: ...

    async def node(self, datacenter: str, name: str, secret: str) -> FoundElsewhere:
        """The node with an empty service; nothing if there is none."""

    async def service(self, datacenter: str, name: str, tag: str, connect: bool, secret: str) -> FoundElsewhere: ...

    async def execute(self, datacenter: str, name: str, secret: str) -> FoundElsewhere:
        """What the prepared query of this name finds there."""

    async def keyring(self, operation: str, key: str, relay_factor: int, secret: str) -> list[KeyringAnswer]:
        """Lists or changes the gossip keys of each datacenter's own pool."""

    async def usage(self, secret: str) -> dict[str, Any]:
        """What each datacenter holds."""

    async def fail_over(self, query: PreparedQuery, secret: str, limit: int = 0) -> FoundElsewhere | None:
        """What a query finds in the first datacenter that has something for it. None: it wants no others."""
