"""The report of ``/v1/operator/top``. Servers exchange it as the same JSON.

docs/reference/http/operator.md has the fields.
"""

from __future__ import annotations

import msgspec

KEY, SERVICE, NODE = "key", "service", "node"
"""The kinds of names in a report. They are also the resources of the ACL rules that protect those."""


SECONDS_MIN, SECONDS_MAX = 0.01, 30


class TopOptions(msgspec.Struct, array_like=True, frozen=True):
    """``prefix``: keys are grouped by the folder that follows it. ``with_state``: also measure tables and prefixes."""

    seconds: float
    prefix: bytes = b""
    with_state: bool = True


class Load(msgspec.Struct, rename="pascal", gc=False):
    """What requests have cost. ``error_status``: the HTTP status of one of the last errors; 0 if that has none."""

    requests: int = 0
    cpu_seconds: float = msgspec.field(default=0.0, name="CPUSeconds")
    bytes_in: int = 0
    bytes_out: int = 0
    errors: int = 0
    error_status: int = 0
    watches: int = 0

    def add(self, other: Load) -> None:
        self.requests += other.requests
        self.cpu_seconds += other.cpu_seconds
        self.bytes_in += other.bytes_in
        self.bytes_out += other.bytes_out
        self.errors += other.errors
        self.error_status = other.error_status or self.error_status
        self.watches += other.watches


class LoadClient(msgspec.Struct, rename="pascal", frozen=True, gc=False):
    """``datacenter``: only of a remote server."""

    protocol: str
    address: str
    node: str
    datacenter: str


class LoadToken(msgspec.Struct, rename="pascal", frozen=True, gc=False):
    """``accessor_id``: empty if no token has the secret."""

    accessor_id: str = msgspec.field(name="AccessorID")
    description: str


class LoadResource(msgspec.Struct, rename="pascal", frozen=True, gc=False):
    """A key, a prefix, a service or a node. ``name``: None if the reader may not know it."""

    kind: str
    name: str | None


class LoadRow(Load, gc=False):
    """The load of the requests that agree in the fields that are not None."""

    client: LoadClient | None = None
    token: LoadToken | None = None
    route: str | None = None
    resource: LoadResource | None = None


class SizeRow(msgspec.Struct, rename="pascal", gc=False):
    name: str
    rows: int = 0
    bytes: int = 0


class PrefixRow(SizeRow, gc=False):
    """``growth``: in bytes, during the measurement."""

    growth: int = 0


class ServerLoad(msgspec.Struct, rename="pascal"):
    """``cpu_seconds``: of the whole process. ``buffers``: bytes by name. ``error``: why there are no figures."""

    node: str
    error: str = ""
    leader: bool = False
    cpu_seconds: float = msgspec.field(default=0.0, name="CPUSeconds")
    resident_bytes: int = 0
    buffers: dict[str, int] = {}
    total: Load = msgspec.field(default_factory=Load)


class TopReport(msgspec.Struct, rename="pascal"):
    """``by``: the heaviest rows of each grouping."""

    seconds: float
    servers: list[ServerLoad]
    by: dict[str, list[LoadRow]] = {}
    tables: list[SizeRow] = []
    prefixes: list[PrefixRow] = []
