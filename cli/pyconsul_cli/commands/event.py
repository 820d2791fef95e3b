"""The ``pyconsul event`` command, which fires a user event."""

from pyconsul.codec.go_flags import STRING, Flag
from pyconsul_cli.command import CliCommand, CommandError, Context, failing, to_bytes
lazy from pyconsul_cli.regexps import compile_pattern

FILTER_FLAGS = (
    Flag("node", STRING, "Target only nodes whose name matches this regular expression.", value_name="regexp"),
    Flag(
        "service",
        STRING,
        "Target only nodes with a service whose ID matches this regular expression.",
        value_name="regexp",
    ),
    Flag(
        "tag",
        STRING,
        "With -service: target only nodes where the service has a tag that matches this regular expression.",
        value_name="regexp",
    ),
)


def read_filters(context: Context) -> list[tuple[str, str]]:
    """Returns the given -node, -service and -tag filters as query parameters. Raises CommandError if one is invalid."""
    filters = [(name, context.flags.string(name)) for name in ("node", "service", "tag")]
    for name, pattern in filters:
        if name == "tag" and pattern and not filters[1][1]:
            raise CommandError("Cannot provide tag filter without service filter.")
        if pattern:
            compile_pattern(pattern, f"Failed to compile {name} filter regexp")
    return [(name, pattern) for name, pattern in filters if pattern]


def run(context: Context) -> int:
    name = context.flags.string("name")
    if len(context.args) > 1:
        raise CommandError("Too many command line arguments.", with_help=True)
    if not name:
        raise CommandError("Event name must be specified", with_help=True)
    filters = read_filters(context)
    payload = to_bytes(context.args[0]) if context.args else None
    client = context.client()
    with failing("Error querying Consul agent"):
        client.get("/v1/agent/self")
    with failing("Error firing event"):
        event = client.put(f"/v1/event/fire/{name}", filters, payload).json_object()
    context.out(f"Event ID: {event.get('ID', '')}")
    return 0


COMMANDS = {
    "event": CliCommand(
        run,
        usage="[PAYLOAD]",
        sets="CS",
        flags=(Flag("name", STRING, "Name of the event; required."), *FILTER_FLAGS),
        about="Sends a user event with an optional PAYLOAD by gossip to all agents of the datacenter, or to those "
        "that -node, -service and -tag select. Watches of the type event react to it.",
        examples=("event -name=deploy 1.2.3", "event -name=restart -service=web"),
    )
}
