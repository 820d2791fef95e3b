"""The ``pyconsul validate`` command, which checks configuration files without starting an agent."""

from pyconsul.codec.go_flags import BOOL, STRING, Flag
from pyconsul.errors import ConfigError
from pyconsul_cli.command import CliCommand, CommandError, Context
lazy from pyconsul.agent.validation import check_all
lazy from pyconsul.config.build import validate_files

FORMATS = ("hcl", "json")


def run(context: Context) -> int:
    config_format, quiet = context.flags.string("config-format"), context.flags.boolean("quiet")
    if not context.args:
        raise CommandError("Must specify at least one config file or directory")
    if config_format not in ("", *FORMATS):
        # Consul's message lacks the closing quote, too.
        raise CommandError("-config-format must be either 'hcl' or 'json")
    try:
        warnings = check_all(validate_files(context.args, config_format))
    except ConfigError as error:
        raise CommandError(f"Config validation failed: {error}") from error
    if not quiet:
        for warning in warnings:
            context.err(warning)
        context.out("Configuration is valid!")
    return 0


COMMANDS = {
    "validate": CliCommand(
        run,
        usage="FILE or DIRECTORY ...",
        flags=(
            Flag(
                "config-format",
                STRING,
                "Parse all files as hcl or as json, whatever their extensions.",
                value_name="format",
            ),
            Flag("quiet", BOOL, "Print only errors, without warnings or the message of success."),
        ),
        repeat="{}",
        about="Loads and validates configuration files and directories as an agent would, without starting one. Name "
        "all of an agent's files together, because they are merged first. It exits with 1 if the configuration is "
        "invalid.",
        examples=("validate /etc/pyconsul.d",),
    )
}
