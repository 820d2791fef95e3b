"""The ``pyconsul health`` command, which lists a datacenter's failing checks and the services that they affect."""

from collections import Counter
lazy from typing import Any

from pyconsul.client.http.errors import ClientError, StatusError
from pyconsul.codec.go_flags import BOOL, STRING, Flag
from pyconsul.codec.quote import quote
from pyconsul.model.sync import SYNC_REFUSED_TAG
from pyconsul_cli.command import FORMAT_FLAG, CliCommand, CommandError, Context, TooManyArgumentsError, failing
from pyconsul_cli.commands.maint import NODE_CHECK, SERVICE_CHECK
from pyconsul_cli.health_summary import known_status, read_summary, since, summary_lines
from pyconsul_cli.hint_tools import command_line, start_of
from pyconsul_cli.hints import NAMES_MAX, hidden_results
from pyconsul_cli.terminal import INDENT, one_line
lazy from pyconsul.client.http.client import Answer, Client
lazy from pyconsul_cli.output import to_json

type Check = dict[str, Any]

FAILING = 2
ALIVE = 1
CRITICAL, WARNING, MAINTENANCE = STATES = ("critical", "warning", "maintenance")
"""The states of a check that is not passing, from most to least severe."""
HEADER = ("Status", "Service", "Node", "Check", "Output")
OUTPUT_MAX = 160
"""The maximum number of characters of a check's output that the table shows."""
SCREEN_ROWS = 20
"""The number of table rows beyond which the summary above the table is assumed to have scrolled off the screen."""


def run(context: Context) -> int:
    flags = context.flags
    if context.args:
        line = command_line(context, [f"-service={context.args[0]}"], [], without=("service",))
        raise TooManyArgumentsError(
            f"Too many arguments (expected 0, got {len(context.args)})", hint=f"For one service:\n{line}"
        )
    as_json, status = context.wants_json(), flags.string("status")
    if status not in ("", *STATES):
        raise CommandError(f"Unknown status: {status}. Use one of {', '.join(STATES)}")
    client = context.client()
    with failing("Error querying health checks"):
        try:
            checks, hidden = _read(client, flags.string("service"), flags.string("node"))
        except CommandError:
            _warn_of_sync(context, client)
            raise
    _warn_of_sync(context, client)
    checks = [check for check in checks if check.get("Status") != "passing" and status in ("", _state(check))]
    checks.sort(key=lambda check: (STATES.index(_state(check)), *_names(check)))
    counts = Counter(map(_state, checks))
    summary = read_summary(context, client)
    _add_times(checks, summary.get("Checks", []))
    effects = summary_lines(summary, status, is_partial=bool(hidden), is_whole=flags.boolean("detailed"))
    is_terminal = context.io.stdout.isatty()
    if effects and not as_json:
        if is_terminal:
            context.lines([*effects, ""])
        else:  # The summary goes to stderr, since scripts take each stdout line after the header for a check.
            context.err("\n".join(map(one_line, effects)))
    if as_json:
        context.out(to_json([{**check, "Maintenance": _state(check) == MAINTENANCE} for check in checks]))
    elif not checks:
        which = "that the token may see " if hidden else ""
        context.out(f"No check {which}{f'has the status {status}' if status else 'fails'}.")
    else:
        _print(context, checks)
        context.hint(", ".join(f"{count:,} {state}" for state, count in counts.items()))
        if effects and is_terminal and len(checks) > SCREEN_ROWS:
            context.hint(one_line(f"The worst effect: {effects[0]}"))
    if hidden:
        context.err(hidden)
    return FAILING if counts[CRITICAL] or counts[WARNING] else 0


def _read(client: Client, service: str, node: str) -> tuple[list[Check], str]:
    """Returns the checks of a service or node, or else all failing checks, and a warning if ACLs hide some.

    Raises CommandError if no such instance or node is visible, because a mistyped name or a missing token must not look
    like good health. Raises ClientError if a request fails.
    """
    if service:  # This endpoint includes node checks, which can also make an instance unhealthy.
        response = client.get(f"/v1/health/service/{service}")
        instances = [each for each in response.json_objects() if node.lower() in ("", each["Node"]["Node"].lower())]
        _require(bool(instances), f"instance of {service}" + (f" on {node}" if node else ""), client, response)
        checks = list({(c["Node"], c["CheckID"]): c for each in instances for c in each["Checks"] or ()}.values())
    elif node:
        response = client.get(f"/v1/health/node/{node}")
        checks = response.json_objects()
        _require(bool(checks) or _has_nodes(client, f"/v1/catalog/node/{node}"), f"node {node}", client, response)
    else:
        response = client.get("/v1/health/state/any", [("filter", 'Status != "passing"')])
        checks = response.json_objects()
        _require(bool(checks) or _has_nodes(client, "/v1/catalog/nodes"), "node", client, response)
    return checks, hidden_results(client, response)


def _warn_of_sync(context: Context, client: Client) -> None:
    """Warns if agents fail to sync their services and checks, which leaves the catalog incomplete or outdated.

    The queried agent gives its reason in a response's warnings. Other agents announce the failure by a gossip tag.
    """
    service, node, datacenter = map(context.flags.string, ("service", "node", "datacenter"))
    try:
        if not node:
            own = client.get("/v1/agent/services", [("filter", f"Service == {quote(service)}")] if service else [])
            if own.warnings and any(datacenter in ("", each["Datacenter"]) for each in own.json_object().values()):
                context.warn(own)
        members = client.get("/v1/agent/members", [("filter", f'"{SYNC_REFUSED_TAG}" in Tags')]).json_objects()
    except StatusError:
        return  # The agent does not support these queries, or the token may not make them.
    except ClientError as error:
        context.hint(f"Whether agents can sync cannot be read: {error}")
        return
    names = sorted(
        each["Name"]
        for each in members
        if SYNC_REFUSED_TAG in (each.get("Tags") or ())  # some versions of Consul ignore the filter
        and each["Status"] == ALIVE
        and node.lower() in ("", each["Name"].lower())
        and datacenter in ("", each["Tags"].get("dc"))
    )
    if names:
        who = ", ".join(names[:NAMES_MAX]) + (f" and {len(names) - NAMES_MAX:,} more" if names[NAMES_MAX:] else "")
        effect = "so services and checks there may be missing or outdated. See: pyconsul doctor"
        context.err(one_line(f"Warning: the servers refuse changes from {who}, {effect}"))


def _add_times(checks: list[Check], timed: list[Check]) -> None:
    """Copies ``Since``, the time of the last status change, from the checks in ``timed`` to those in ``checks``.

    ``timed`` was read later, so a check whose status differs there gets no time.
    """
    times = {(each["Node"], each["CheckID"], each["Status"]): each["Since"] for each in timed}
    for check in checks:
        if time := times.get((check["Node"], check["CheckID"], check.get("Status"))):
            check["Since"] = time


def _has_nodes(client: Client, path: str) -> bool:
    return b'"Node"' in start_of(client, path)


def _require(is_found: bool, what: str, client: Client, response: Answer) -> None:
    if not is_found:
        raise CommandError(one_line(f"Error! No {what} is found. {hidden_results(client, response)}".strip()))


def _state(check: Check) -> str:
    """Classifies a failing check as maintenance, warning or critical. An unknown status counts as a warning."""
    if check["CheckID"] == NODE_CHECK or check["CheckID"].startswith(SERVICE_CHECK):
        return MAINTENANCE
    return known_status(check.get("Status", ""))


def _names(check: Check) -> tuple[str, str, str]:
    """Returns a check's service name, node name and own name, for display and sorting.

    The service name is followed by the instance ID if the two differ. Node checks have no service name and so sort
    first among the checks of one state. They are often the cause of the other failures.
    """
    name, instance = check.get("ServiceName") or "", check.get("ServiceID") or ""
    return name if instance == name else f"{name} ({instance})", check["Node"], check.get("Name") or check["CheckID"]


def _output(check: Check) -> str:
    """Returns a check's output, or for a maintenance check the reason for the maintenance."""
    return str(check.get("Notes" if _state(check) == MAINTENANCE else "Output") or "").strip()


def _print(context: Context, checks: list[Check]) -> None:
    rows, lines = [HEADER], []
    for check in checks:
        service, node, name = _names(check)
        if context.flags.boolean("detailed"):
            place = f"of {service} on {node}" if service else f"on {node}"
            lines.append(f"{_state(check)}: {name}, {place}{since(check.get('Since'))}")
            lines += [INDENT + line.expandtabs() for line in _output(check).splitlines()]
        else:
            output = " ".join(_output(check).split())
            short = output if len(output) <= OUTPUT_MAX else f"{output[:OUTPUT_MAX]}…"
            rows.append((_state(check), service or "-", node, name, short or "-"))
    if lines:
        context.lines(lines)
    else:
        context.table(rows)


COMMANDS = {
    "health": CliCommand(
        run,
        sets="CSN",
        flags=(
            Flag("detailed", BOOL, "Show each check's full output, and since when it has had its status."),
            FORMAT_FLAG,
            Flag("node", STRING, "List only the checks on the node with this name.", value_name="name"),
            Flag(
                "service",
                STRING,
                "List only the checks of this service and of the nodes that it runs on.",
                value_name="name",
            ),
            Flag(
                "status",
                STRING,
                "List only the checks with this status: critical, warning or maintenance.",
                value_name="state",
            ),
        ),
        about="Lists the services that have no passing instance, and since when, followed by degraded services and "
        "flapping checks. This summary goes to stderr unless stdout is a terminal. The summary is left out if the "
        "agent or the servers are Consul, or a pyconsul that is too old to provide it.\n\n"
        "The command then lists the datacenter's failing health checks with their service, node and output: critical "
        "ones first, then warnings, then maintenance with its reason. It warns on stderr if ACLs hide some checks "
        "from the token, or if an agent cannot sync.\n\n"
        "With -format=json, each check has the fields of the HTTP API, and two more. Maintenance is true if the check "
        "stands for maintenance mode. Since, if known, is the time of the check's last change of status.\n\n"
        "The command exits with 2 if a listed check is critical or warning, and otherwise with 0: maintenance does "
        "not count as a failure. It exits with 1 if the agent cannot be queried, or the service or node is not found.",
        examples=("health", "health -service=web -detailed", "health -status=critical -format=json"),
    )
}
