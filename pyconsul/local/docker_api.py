"""Negotiates the version of the Docker Engine API. Unversioned paths are deprecated."""

from typing import TYPE_CHECKING

import msgspec

if TYPE_CHECKING:
    import aiohttp

KNOWN = "1.51"
"""The newest version of the Docker Engine API that pyconsul was tested with."""
KNOWN_BY_ALL = "1.24"


class Versions(msgspec.Struct):
    """The Docker Engine's ``/version`` response. ``oldest`` and ``newest`` are API versions, or "" if not reported."""

    engine: str = msgspec.field(default="", name="Version")
    newest: str = msgspec.field(default="", name="ApiVersion")
    oldest: str = msgspec.field(default="", name="MinAPIVersion")

    @property
    def prefix(self) -> str:
        """The version prefix for all paths except ``/version``."""
        if not self.newest:
            return ""
        return f"/v{max(min(KNOWN, self.newest, key=_numbers), self.oldest or KNOWN_BY_ALL, key=_numbers)}"


async def versions(session: aiohttp.ClientSession, base: str) -> Versions:
    """Asks the Docker Engine at the URL ``base`` for its versions.

    Returns empty versions unless the status is 200, because a proxy in front of the Engine may block this request.
    """
    async with session.get(f"{base}/version") as response:
        return msgspec.json.decode(await response.read(), type=Versions) if response.status == 200 else Versions()


def _numbers(version: str) -> list[int]:
    return [int(part) for part in version.split(".")]
