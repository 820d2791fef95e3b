"""The ``pyconsul operator usage instances`` command, which counts nodes, services and service instances."""

lazy from collections.abc import Iterable, Mapping, Sequence
lazy from typing import Any

from pyconsul.codec.go_flags import BOOL, Flag
from pyconsul_cli.command import FORMAT_FLAG, CliCommand, Context, failing
from pyconsul_cli.commands.operator_raft import CONNECT_ERROR, REPEAT
from pyconsul_cli.output import tabs, to_json

type Usage = Mapping[str, Mapping[str, Any]]
"""The usage counts of each datacenter, by its name."""


def run(context: Context) -> int:
    context.no_arguments()
    flags = context.flags
    as_json = context.wants_json()
    everywhere, billable, connect = (flags.boolean(name) for name in ("all-datacenters", "billable", "connect"))
    client = context.client()
    with failing("Error fetching usage information"):
        response = client.get("/v1/operator/usage", [("global", "")] if everywhere else [])
        usage: Usage = response.json_object().get("Usage") or {}
    if as_json:
        context.out(to_json(usage))
        return 0
    parts = []
    if billable or not connect:
        parts += [_billable(usage, everywhere), ""]
    if connect or not billable:
        parts.append(_connect(usage, everywhere))
    context.out("\n".join(parts))
    return 0


def _billable(usage: Usage, everywhere: bool) -> str:
    counts = [(name, each["Services"], each["BillableServiceInstances"]) for name, each in sorted(usage.items())]
    total = sum(instances for _, _, instances in counts)
    services = _table(("Services", "Service instances"), counts, everywhere)
    nodes = _table(("Count", "", ""), [(name, each["Nodes"]) for name, each in sorted(usage.items())], True)
    return "\n".join(
        [
            f"Billable Service Instances Total: {total}",
            *(f"{name} Billable Service Instances: {instances}" for name, _, instances in counts),
            f"\nBillable Services\n{services}\n\n\nNodes\n{nodes}\n",
        ]
    )


def _connect(usage: Usage, everywhere: bool) -> str:
    rows = [
        (name, kind, count)
        for name, each in sorted(usage.items())
        for kind, count in sorted(each["ConnectServiceInstances"].items())
    ]
    return f"Connect Services\n{_table(('Type', 'Service instances'), rows, everywhere)}"


def _table(header: Sequence[str], rows: Sequence[Sequence[Any]], by_datacenter: bool) -> str:
    """Formats a table of counts from rows whose first cell is the datacenter.

    The datacenter column and a row of totals are shown only with ``by_datacenter``.
    """
    if not by_datacenter:
        return tabs([header, *(_texts(row[1:]) for row in rows)])
    columns = list(zip(*rows, strict=True))[1:]
    totals = [sum(column) if isinstance(column[0], int) else "" for column in columns]
    return tabs([("Datacenter", *header), *map(_texts, rows), [""] * (1 + len(totals)), ["Total", *_texts(totals)]])


def _texts(row: Iterable[object]) -> list[str]:
    return [str(cell) for cell in row]


COMMANDS = {
    "operator usage instances": CliCommand(
        run,
        sets="CS",
        flags=(
            Flag("all-datacenters", BOOL, "Show the counts of every datacenter, and their totals."),
            Flag(
                "billable",
                BOOL,
                "Show only the counts of nodes, services and 'billable' instances. That is Consul's term for all "
                "instances except proxies, gateways and the servers' own service.",
            ),
            Flag(
                "connect",
                BOOL,
                "Show only the counts of service mesh instances: proxies, gateways, and services that take part in "
                "the mesh without a proxy (Connect-native).",
            ),
            FORMAT_FLAG,
        ),
        repeat=REPEAT,
        connect_error=CONNECT_ERROR,
        about="Counts the nodes, services and service instances in the catalog, and the service mesh's instances by "
        "kind.",
        examples=("operator usage instances",),
    )
}
