"""The result of a verification, in which the servers compare their replicated state."""

import msgspec

AGREES, DIFFERS, UNVERIFIED = "agrees", "differs", "unverified"

REPAIR_COPY, DISPUTE_COPY = "state", "disputed"
"""The prefixes of the file names in ``ServerVerdict.copies``."""


class ServerVerdict(msgspec.Struct, array_like=True, frozen=True):
    """The result of comparing one server's replicated state with that of the other servers.

    - ``status`` is AGREES, DIFFERS, or UNVERIFIED if the server was not compared.
    - ``tables`` lists the tables that differ.
    - ``detail`` says why the server was not compared, or what is being done about the difference.
    - ``in_service`` says whether the server serves requests.
    - ``copies`` names files on that server with the state that it had before a repair, or during a dispute (a
      difference without a majority).
    """

    id: str
    node: str
    status: str
    tables: list[str] = []
    detail: str = ""
    in_service: bool = True
    copies: list[str] = []


class Verification(msgspec.Struct, array_like=True, frozen=True):
    """The result of comparing the replicated state of all servers.

    ``index`` is the log entry at which the states were compared, and ``at_ns`` the time, in nanoseconds since 1970.
    """

    index: int
    at_ns: int
    servers: list[ServerVerdict]

    @property
    def status(self) -> str:
        """The worst status of any server: DIFFERS, else UNVERIFIED, else AGREES."""
        found = {server.status for server in self.servers}
        return next((status for status in (DIFFERS, UNVERIFIED) if status in found), AGREES)
