"""The ``pyconsul connect ca`` commands, which read and replace the configuration of the service mesh's CA."""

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
        about="Prints the configuration of the service mesh's certificate authority (CA) as JSON.",
        examples=("connect ca get-config",),
    ),
    "connect ca set-config": CliCommand(
        set_config,
        sets="CS",
        flags=(
            Flag("config-file", STRING, "JSON file with the new CA configuration; required.", value_name="file"),
            Flag(
                "force-without-cross-signing",
                BOOL,
                "Has no effect: the old root certificate always cross-signs the new one.",
            ),
        ),
        about="Replaces the configuration of the service mesh's certificate authority (CA). Changing the CA's private "
        "key, or its type or size, rotates the root certificate.",
        examples=("connect ca set-config -config-file=ca.json",),
    ),
}
