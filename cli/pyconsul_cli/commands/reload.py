"""The ``pyconsul reload`` command, which makes an agent reload its configuration files."""

from pyconsul_cli.command import CliCommand, Context, failing


def run(context: Context) -> int:
    client = context.client()
    with failing("Error reloading"):
        response = client.put("/v1/agent/reload")
    context.out("Configuration reload triggered")
    context.warn(response)
    return 0


COMMANDS = {
    "reload": CliCommand(
        run,
        sets="C",
        about="Makes the agent reload its configuration files. If they are invalid, the command fails and the agent "
        "keeps its current configuration. A reload applies services, checks, watches, tokens, TLS certificates, the "
        "log level and some other settings. A warning names each changed setting that needs a restart.",
        examples=("reload",),
    )
}
