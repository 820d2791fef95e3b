"""``pyconsul connect ca …``: the service mesh's CA."""

from __future__ import annotations

from pyconsul.codec.go_flags import BOOL, STRING, Flag
from pyconsul_cli.command import CliCommand, CommandError, Context, failing, to_bytes
from pyconsul_cli.inputs import read_object
from pyconsul_cli.output import to_json

PATH = "/v1/connect/ca/configuration"


def get_config(context: Context) -> int:
    with failing("Error querying CA configuration"):
        config = context.client().get(PATH).json_object()
    config["Config"] = dict(sorted((config.get("Config") or {}).items()))
    context.out(to_json(config, indent="\t"))
    return 0


def set_config(context: Context) -> int:
    file = context.flags.string("config-file")
    if not file:
        raise CommandError("The -config-file flag is required")
    config = read_object(context, f"@{file}", "Error reading config file")
    with failing("Error setting CA configuration"):
        context.client().put(PATH, (), to_bytes(to_json(config, indent=None)))
    context.out("Configuration updated!")
    return 0


COMMANDS = {
    "connect ca get-config": CliCommand(
        get_config,
        sets="CS",
        about="Shows the configuration of the certificate authority for services.",
        examples=("connect ca get-config",),
    ),
    "connect ca set-config": CliCommand(
        set_config,
        sets="CS",
        flags=(
            Flag("config-file", STRING, "A file with the configuration as JSON.", value_name="file"),
            Flag("force-without-cross-signing", BOOL, "Accepted, but never needed: old roots sign new ones."),
        ),
        about="Replaces the configuration of the certificate authority. A change of the key makes a new root.",
        examples=("connect ca set-config -config-file=ca.json",),
    ),
}
