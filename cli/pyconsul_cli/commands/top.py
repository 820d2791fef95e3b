"""The ``pyconsul top`` command, which shows which clients cause the servers' load and which data fills their memory."""

lazy from collections.abc import Callable, Iterable
lazy from typing import Any

from pyconsul.codec.go_flags import INT, STRING, Flag
from pyconsul_cli.command import FORMAT_FLAG, CliCommand, CommandError, Context, failing
from pyconsul_cli.output import to_json
from pyconsul_cli.progress import format_size
from pyconsul_cli.terminal import one_line
lazy from pyconsul.client.http.client import Client

type Row = dict[str, Any]

GROUPINGS = ("all", "client", "token", "route", "resource")
MEASURES = {
    "cpu": ("CPUSeconds",),
    "requests": ("Requests",),
    "errors": ("Errors",),
    "bytes": ("BytesIn", "BytesOut"),
    "watches": ("Watches",),
}
LOAD_HEADER = ("CPU", "Req/s", "Errors/s", "In/s", "Out/s", "Watches")
ROWS_MAX = 20
SIZES_SHOWN = 5
INCOMPLETE = 2
CLEAR_SCREEN = b"\x1b[H\x1b[J"


def run(context: Context) -> int:
    context.no_arguments()
    flags, as_json = context.flags, context.wants_json()
    for flag, choices in (("by", GROUPINGS), ("sort", MEASURES)):
        if flags.string(flag) not in choices:
            raise CommandError(f"Invalid -{flag}={flags.string(flag)}: use one of {', '.join(choices)}")
    if not 0 < flags.integer("limit") <= ROWS_MAX:
        raise CommandError(f"Invalid -limit={flags.integer('limit')}: give a number from 1 to {ROWS_MAX}")
    client = context.client()
    context.hint(f"Measuring for {flags.string('duration')} ...")
    has_screen = context.io.stdout.isatty() and context.environ.get("TERM", "dumb") != "dumb"
    if has_screen and not as_json and "duration" not in flags.given:
        return _repeat(context, client)
    report = _measure(context, client)
    if as_json:
        context.out(to_json(report))
    else:
        _print(context, report)
    return INCOMPLETE if any(server["Error"] for server in report["Servers"]) else 0


def _repeat(context: Context, client: Client) -> int:
    try:
        while True:
            report = _measure(context, client)
            context.io.stdout.write(CLEAR_SCREEN)
            _print(context, report)
    except KeyboardInterrupt:
        return 0


def _measure(context: Context, client: Client) -> Row:
    """Requests a load report from the servers.

    The read is always stale, since an overloaded cluster may have no leader.
    """
    query = [(name, value) for name in ("duration", "prefix", "server") if (value := context.flags.string(name))]
    with failing("Error measuring the load"):
        response = client.request("GET", "/v1/operator/top", [*query, ("stale", "")])
        if response.status in (404, 501):
            raise CommandError(
                "Error measuring the load: this agent or its servers are Consul. "
                "Give -http-addr the address of a pyconsul server"
            )
        return response.expect_ok().json_object()


def _print(context: Context, report: Row) -> None:
    flags, seconds = context.flags, report["Seconds"]
    servers = [server for server in report["Servers"] if not server["Error"]]
    context.table([("Server", "State", "Memory", *LOAD_HEADER), *(_server(each, seconds) for each in servers)])
    for server in report["Servers"]:
        if server["Error"]:
            context.err(one_line(f"{server['Node']} was not measured: {server['Error']}"))
    if not servers:
        return
    context.out("")
    fields = MEASURES[flags.string("sort")]
    rows = sorted(report["By"][flags.string("by").title()], key=lambda row: -sum(row[each] for each in fields))
    _print_load(context, rows[: flags.integer("limit")], seconds)
    if report["Prefixes"]:
        context.out("")
        context.table([("Size", "Growth/s", "Keys", "Prefix"), *_prefixes(report, flags.string("prefix"))])
    context.explain("\nTables: " + _sizes((each["Name"], each["Bytes"]) for each in report["Tables"]))
    for server in servers:
        context.explain(f"Buffers of {one_line(server['Node'])}: {_sizes(server['Buffers'].items())}")


def _server(server: Row, seconds: float) -> list[str]:
    load = _load(server["Total"] | {"CPUSeconds": server["CPUSeconds"], "ErrorStatus": 0}, seconds)
    return [server["Node"], "leader" if server["Leader"] else "follower", format_size(server["ResidentBytes"]), *load]


def _print_load(context: Context, rows: list[Row], seconds: float) -> None:
    if not rows:
        by = context.flags.string("by")
        context.out(f"No request had a {by}." if by in ("token", "resource") else "There were no requests.")
        return
    shown = {name: cell for name, cell in _SUBJECTS.items() if any(row[name] for row in rows)}
    cells = [
        [*_load(row, seconds), *(cell(row[name]) if row[name] else "-" for name, cell in shown.items())] for row in rows
    ]
    context.table([(*LOAD_HEADER, *shown), *cells])


def _load(load: Row, seconds: float) -> list[str]:
    return [
        f"{load['CPUSeconds'] / seconds:.1%}",
        _rate(load["Requests"] / seconds),
        _rate(load["Errors"] / seconds) + (f" ({load['ErrorStatus']})" if load["ErrorStatus"] else ""),
        format_size(round(load["BytesIn"] / seconds)),
        format_size(round(load["BytesOut"] / seconds)),
        f"{load['Watches']:,}",
    ]


def _rate(per_second: float) -> str:
    return f"{per_second:.2g}" if per_second < 10 else f"{per_second:,.0f}"


def _client(client: Row) -> str:
    where = " in ".join(filter(None, (client["Node"], client["Datacenter"])))
    return f"{client['Protocol']} {client['Address'] or 'local'}" + (f" ({where})" if where else "")


def _token(token: Row) -> str:
    """Formats a token as its short accessor ID, which is enough for ``acl token read``, and its description."""
    return f"{token['AccessorID'][:8]} {token['Description'][:30]}" if token["AccessorID"] else "(unknown)"


def _resource(resource: Row) -> str:
    return f"{resource['Kind']} {'(hidden)' if resource['Name'] is None else resource['Name'] or '(all)'}"


_SUBJECTS: dict[str, Callable[[Any], str]] = {"Client": _client, "Token": _token, "Route": str, "Resource": _resource}


def _prefixes(report: Row, prefix: str) -> Iterable[tuple[str, ...]]:
    """Yields the table rows for the largest and the fastest-growing KV prefixes."""
    rows = report["Prefixes"]
    growing = sorted((row for row in rows if row["Growth"] > 0), key=lambda row: -row["Growth"])[:SIZES_SHOWN]
    for row in rows[:SIZES_SHOWN] + [each for each in rows[SIZES_SHOWN:] if each in growing]:
        growth = round(row["Growth"] / report["Seconds"])
        sign = "+" if growth > 0 else "-" if growth else ""
        name = f"{prefix} (in no further folder)" if row["Name"] == prefix else row["Name"]
        yield format_size(row["Bytes"]), sign + format_size(abs(growth)), f"{row['Rows']:,}", name


def _sizes(sizes: Iterable[tuple[str, int]]) -> str:
    largest = sorted(sizes, key=lambda each: -each[1])[:SIZES_SHOWN]
    return ", ".join(f"{name} {format_size(size)}" for name, size in largest if size) or "-"


COMMANDS = {
    "top": CliCommand(
        run,
        sets="CS",
        flags=(
            Flag(
                "by",
                STRING,
                "Group the requests by client, token, route or resource (the key, service or node in the request's "
                "path). The value 'all' groups them by the four together.",
                "all",
                value_name="field",
            ),
            Flag(
                "duration",
                STRING,
                "Length of the measurement, from 10ms to 30s; a longer one evens out bursts. With this flag, the "
                "command measures only once.",
                "2s",
                value_name="duration",
            ),
            FORMAT_FLAG,
            Flag("limit", INT, f"Maximum number of request groups to show, from 1 to {ROWS_MAX}.", 10),
            Flag(
                "prefix", STRING, "Group the KV store's keys by the next folder below this prefix.", value_name="prefix"
            ),
            Flag("server", STRING, "Measure only the server with this node name.", value_name="name"),
            Flag(
                "sort",
                STRING,
                "Sort the request groups by cpu, requests, errors, bytes or watches, with the highest first.",
                "cpu",
                value_name="measure",
            ),
        ),
        about="Shows the servers' load: CPU time, requests, errors, bytes and open watches, by client, token, route, "
        "and key prefix or service. It also shows what uses the servers' memory, and which key prefixes grow. It "
        "needs operator:read, and works without a leader. See docs/operate/top.md.\n\n"
        "On a terminal, it refreshes until Ctrl-C. With -duration, with -format=json or in a pipe, it prints one "
        "report, and exits with 2 if a server could not be measured.",
        examples=("top", "top -by=client -sort=errors", "top -prefix=jobs/", "top -format=json -duration=3s"),
    )
}
