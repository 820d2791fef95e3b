"""The result of a verification, in which the servers compare their replicated state."""

import msgspec

AGREES, DIFFERS, UNVERIFIED = "agrees", "differs", "unverified"

REPAIR_COPY, DISPUTE_COPY = "state", "disputed"
"""How the file names of ``ServerVerdict.copies`` begin."""


class ServerVerdict(msgspec.Struct, array_like=True, frozen=True):
    """What was found out about one server.

    ``status``: AGREES, DIFFERS, or UNVERIFIED if it was not compared. ``tables``: those that differ.
    ``detail``: why it was not compared, or what is done about the difference. ``in_service``: whether it serves.
    ``copies``: files on that server, each with the state that it had before a repair, or in a dispute.
    """

    id: str
    node: str
    status: str
    tables: list[str] = []
    detail: str = ""
    in_service: bool = True
    copies: list[str] = []


class Verification(msgspec.Struct, array_like=True, frozen=True):
    """``index``: the log entry at which the states were compared. ``at_ns``: when, in nanoseconds since 1970."""

    index: int
    at_ns: int
    servers: list[ServerVerdict]

    @property
    def status(self) -> str:
        """The worst of any server."""
        found = {server.status for server in self.servers}
        return next((status for status in (DIFFERS, UNVERIFIED) if status in found), AGREES)
