"""The ``pyconsul info`` command, which prints an agent's runtime statistics."""

from pyconsul_cli.command import CliCommand, Context, failing
from pyconsul_cli.terminal import one_line


def run(context: Context) -> int:
    client = context.client()
    with failing("Error querying agent"):
        stats = client.get("/v1/agent/self").json_object().get("Stats")
    lines = []
    for section, facts in sorted(stats.items()) if isinstance(stats, dict) else ():
        lines.append(one_line(f"{section}:"))
        if isinstance(facts, dict):
            lines += ["\t" + one_line(f"{name} = {value}") for name, value in sorted(facts.items())]
    if lines:
        context.out("\n".join(lines))
    return 0


COMMANDS = {
    "info": CliCommand(
        run,
        sets="C",
        about="Prints the agent's runtime statistics by subsystem, such as gossip and, on a server, Raft.",
        examples=("info -http-addr=192.168.10.80:8500",),
    )
}
