"""The records of the load report of ``/v1/operator/top``.

Servers exchange the report in the same JSON form that the endpoint returns. docs/reference/http/operator.md describes
the fields.
"""

import msgspec

KEY, SERVICE, NODE = "key", "service", "node"
"""The kinds of resources that a report names. Each is also the kind of ACL rule that protects such names."""


SECONDS_MIN, SECONDS_MAX = 0.01, 30


class TopOptions(msgspec.Struct, array_like=True, frozen=True):
    """The options of a load measurement.

    Keys are grouped by the path segment that follows ``prefix``. With ``with_state``, the sizes of tables and key
    prefixes are measured, too.
    """

    seconds: float
    prefix: bytes = b""
    with_state: bool = True


class Load(msgspec.Struct, rename="pascal", gc=False):
    """The total cost of a group of requests.

    ``error_status`` is the HTTP status of one of the latest errors, or 0 if that error has no status.
    """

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
    """A client in the load report. ``datacenter`` is set only if the client is a server of another datacenter."""

    protocol: str
    address: str
    node: str
    datacenter: str


class LoadToken(msgspec.Struct, rename="pascal", frozen=True, gc=False):
    """An ACL token in the load report. ``accessor_id`` is empty if the request's secret belongs to no token."""

    accessor_id: str = msgspec.field(name="AccessorID")
    description: str


class LoadResource(msgspec.Struct, rename="pascal", frozen=True, gc=False):
    """A key, prefix, service or node in the load report. ``name`` is None if ACLs hide it from the report's reader."""

    kind: str
    name: str | None


class LoadRow(Load, gc=False):
    """The load of all requests with the same client, token, route or resource. Fields not grouped by are None."""

    client: LoadClient | None = None
    token: LoadToken | None = None
    route: str | None = None
    resource: LoadResource | None = None


class SizeRow(msgspec.Struct, rename="pascal", gc=False):
    name: str
    rows: int = 0
    bytes: int = 0


class PrefixRow(SizeRow, gc=False):
    """The size of the keys under one prefix. ``growth`` is its change during the measurement, in bytes."""

    growth: int = 0


class ServerLoad(msgspec.Struct, rename="pascal"):
    """One server's totals in the load report.

    ``cpu_seconds`` covers the whole process. ``buffers`` holds the size of each buffer in bytes, by name. ``error``
    says why the server has no figures.
    """

    node: str
    error: str = ""
    leader: bool = False
    cpu_seconds: float = msgspec.field(default=0.0, name="CPUSeconds")
    resident_bytes: int = 0
    buffers: dict[str, int] = {}
    total: Load = msgspec.field(default_factory=Load)


class TopReport(msgspec.Struct, rename="pascal"):
    """The response of ``/v1/operator/top``. ``by`` holds the rows with the most load for each grouping of requests."""

    seconds: float
    servers: list[ServerLoad]
    by: dict[str, list[LoadRow]] = {}
    tables: list[SizeRow] = []
    prefixes: list[PrefixRow] = []
