"""The ``pyconsul agent`` command: a thin wrapper that runs the agent in ``pyconsul.agent``."""

import gc

from pyconsul.codec.go_flags import FlagError
from pyconsul.config.flags import AGENT_FLAGS
from pyconsul_cli.command import CliCommand, Context
lazy from pyconsul.agent.main import run as run_agent
lazy from pyconsul_cli.help import flag_list
lazy from pyconsul_cli.hints import of_flag
lazy from pyconsul_cli.terminal import width_of

REPEAT = "==> error parsing flags: {}"


def run(context: Context) -> int:
    gc.disable()  # The imports create no garbage to collect. The agent turns the collector on again.
    try:
        return run_agent(list(context.args))
    except FlagError as error:
        shown = flag_list(context.command, width_of(context.io.stderr, context.environ))
        context.err(f"{error}\nUsage:\n{shown}\n{REPEAT.format(error)}")
        context.hint(of_flag(context.command, error))
        return 1


COMMANDS = {
    "agent": CliCommand(
        run,
        raw=True,
        flags=tuple(AGENT_FLAGS),
        about="Runs an agent in the foreground until it is stopped. With -server, it is a server, which takes part in "
        "Raft and stores the cluster's state. Otherwise it is a client agent, which forwards requests to the servers. "
        "Most flags set the configuration key of the same name, with _ for -. Any key can also be given in HCL or "
        "JSON by -config-file, -config-dir or -hcl, and pyconsul validate checks such files. The manual lists all "
        "keys and their defaults in docs/reference/configuration.md.",
        examples=(
            "agent -server -bootstrap -data-dir ./data -ui",
            "agent -server -bootstrap-expect 3 -data-dir data -bind 192.168.10.80 -retry-join 192.168.10.81",
        ),
    )
}
