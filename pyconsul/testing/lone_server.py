"""The parts of a server in memory that stand in for a cluster. It has a change feed, but no peers and no WAN."""

from typing import Any, NoReturn

from pyconsul.api.context import Api, ServerParts
from pyconsul.api.feed.publisher import Publisher
from pyconsul.errors import NoLeaderError, NoPathError
from pyconsul.server.backend import KeyringResponse


class LoneMember:
    """The ``PoolMember`` of an agent that is the only member of its pool."""

    is_leaving = False

    def count(self) -> int:
        return 1

    def rivals(self) -> list[str]:
        return []

    async def holds_name(self) -> bool:
        return False

    def set_flag(self, name: str, is_set: bool) -> None:
        """Does nothing, because no other member could see a tag."""


class _NoDatacenters:
    """Implements ``RemoteDatacenters`` (server/backend.py) for a datacenter that is not federated."""

    def knows(self, datacenter: str) -> bool:
        return False

    async def _unknown(self, *question: Any, **named: Any) -> NoReturn:
        raise NoPathError

    node = service = execute = _unknown

    async def keyring(self, operation: str, key: str, relay_factor: int, secret: str) -> list[KeyringResponse]:
        return []

    async def usage(self, secret: str) -> dict[str, Any]:
        return {}

    async def fail_over(self, query: object, secret: str, limit: int = 0) -> None:
        return None


def _no_path(call: object, datacenter: str) -> NoReturn:
    raise NoPathError


async def _no_other_server(*request: object) -> NoReturn:
    raise NoLeaderError


def lone_server_parts(api: Api) -> ServerParts:
    return ServerParts(
        publisher=Publisher(api),
        operation_of=lambda call: call.access_rules.route,
        forward_dc=_no_path,
        remote_datacenters=_NoDatacenters(),
        measure_server=_no_other_server,
        resolve_at_leader=_no_other_server,
    )
