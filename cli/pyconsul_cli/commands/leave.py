"""``pyconsul leave`` and ``pyconsul force-leave``, which take a running or a failed agent out of the cluster."""

from pyconsul.codec.go_flags import BOOL, Flag
from pyconsul_cli.command import CliCommand, CommandError, Context, failing
lazy from pyconsul_cli.help import command_help


def leave(context: Context) -> int:
    if context.args:
        # As in Consul, the error goes to stderr and the help to stdout.
        context.err(f"Error found unexpected args: [{' '.join(context.args)}]")
        context.out(command_help(context.command))
        return 1
    client = context.client()
    with failing("Error leaving"):
        context.warn(client.put("/v1/agent/leave"))
    context.out("Graceful leave complete")
    return 0


def force_leave(context: Context) -> int:
    if len(context.args) != 1:
        raise CommandError("A single node name must be specified to force leave.", with_help=True)
    client = context.client()
    query = [(name, "1") for name in ("prune", "wan") if context.flags.boolean(name)]
    with failing("Error force leaving"):
        client.put(f"/v1/agent/force-leave/{context.args[0]}", query)
    return 0


COMMANDS = {
    "leave": CliCommand(
        leave,
        sets="C",
        about="Makes the agent leave the cluster gracefully and shut down, so that the other members list it as left "
        "rather than failed. The node and its services are removed from the catalog. If the agent is a server, it is "
        "also removed from the Raft configuration, unless it is the only server.",
        examples=("leave -http-addr=192.168.10.82:8500",),
    ),
    "force-leave": CliCommand(
        force_leave,
        usage="NODE",
        sets="CP",
        flags=(
            Flag("prune", BOOL, "Remove the node from the member list, instead of listing it as left."),
            Flag("wan", BOOL, "Act on the WAN gossip pool of servers, whose members are named NODE.DATACENTER."),
        ),
        about="Changes the gossip status of a failed member to left. The leader then removes the node and its "
        "services from the catalog. If the node is a server, the leader also removes it from the Raft configuration. "
        "Use this command for a node that will not come back. A node that is still alive refutes the change and stays "
        "a member.",
        examples=("force-leave docker3",),
    ),
}
