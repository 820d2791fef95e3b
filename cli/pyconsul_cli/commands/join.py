"""The ``pyconsul join`` command, which makes an agent join a LAN or WAN gossip pool."""

from pyconsul.client.http.errors import ClientError, RequestError
from pyconsul.codec.go_flags import BOOL, Flag
from pyconsul.codec.join_entry import is_lookup, redact_entry
from pyconsul.codec.redact import redact
from pyconsul_cli.command import CliCommand, CommandError, Context
lazy from pyconsul.gossip.join_remedy import join_remedy
lazy from pyconsul_cli.hint_tools import command_line


def run(context: Context) -> int:
    if not context.args:
        raise CommandError("At least one address to join must be specified.", with_help=True)
    client = context.client()
    warnings: list[str] = []
    wan = [("wan", "1")] if context.flags.boolean("wan") else []
    joined, last_error = 0, None
    for address in context.args:
        if is_lookup(address):
            flag = "-retry-join-wan" if wan else "-retry-join"
            why = f"only addresses can be joined. For cloud auto-join, start the agent with {flag}"
            context.err(f"Error joining address '{redact(redact_entry(address))}': {why}")
            continue
        try:
            response = client.put(f"/v1/agent/join/{address}", wan)
        except ClientError as error:
            last_error = error
            context.err(f"Error joining address '{address}': {error}")
            context.hint(_remedy(context, error))
        else:
            joined += 1
            warnings += response.warnings
    if not joined:
        raise CommandError("Failed to join any nodes.") from last_error
    context.out(f"Successfully joined cluster by contacting {joined} nodes.")
    for warning in dict.fromkeys(warnings):
        context.hint(f"But the others do not know this agent. {warning}.")
    return 0


def _remedy(context: Context, error: ClientError) -> str:
    remedy = None if isinstance(error, RequestError) else join_remedy(str(error), context.flags.boolean("wan"))
    if remedy is None:
        return ""
    return f"{remedy.text}:\n{command_line(context, ['-wan'] if remedy.wan else [], [remedy.host], without=('wan',))}"


COMMANDS = {
    "join": CliCommand(
        run,
        usage="ADDRESS ...",
        sets="CP",
        flags=(Flag("wan", BOOL, "Join the WAN gossip pool, which connects the servers of all datacenters."),),
        about="Makes the agent join a cluster by contacting existing members at their gossip addresses, given as HOST "
        "or HOST:PORT. It succeeds if at least one of them can be joined.",
        examples=("join 192.168.10.80", "join -http-addr=192.168.10.81:8500 192.168.10.80 192.168.10.82:8301"),
    )
}
