"""``pyconsul docker-network``."""

from __future__ import annotations

import os

from pyconsul.codec.go_flags import BOOL, STRING, Flag
from pyconsul_cli.command import CliCommand, CommandError, Context
from pyconsul_cli.extras import needing_extra


def run(context: Context) -> int:
    import asyncio
    from ipaddress import IPv4Network
    from pathlib import Path

    from pyconsul.errors import PyconsulError

    with needing_extra():
        from pyconsul_cli.docker_network.daemon import Daemon, Options

    context.no_arguments()
    if os.geteuid() != 0:
        raise CommandError("This command needs root, because it makes network devices")
    flags = context.flags
    try:
        pool = IPv4Network(flags.string("pool"))
    except ValueError as error:
        raise CommandError(f"-pool: {error}") from error
    options = Options(
        context.client().settings,
        flags.string("engine"),
        Path(flags.string("socket")),
        Path(flags.string("data-dir")),
        pool,
        flags.boolean("encrypt"),
        flags.boolean("resolve"),
    )

    async def serve() -> None:
        await Daemon(options).run()

    _log_to_stderr(flags.string("log-level"))
    try:
        asyncio.run(serve())
    except PyconsulError as error:
        raise CommandError(str(error)) from error
    return 0


def _log_to_stderr(name: str) -> None:
    import logging

    from pyconsul.logs.log_lines import LEVELS, parse_level, text_line

    class Formatter(logging.Formatter):
        def format(self, record: logging.LogRecord) -> str:
            return text_line(record)

    level = parse_level(name)
    if level is None:
        raise CommandError(f"Invalid log level: {name}. Valid log levels are: [{' '.join(LEVELS)}]")
    handler = logging.StreamHandler()
    handler.setFormatter(Formatter())
    logger = logging.getLogger("docker-network")
    logger.addHandler(handler)
    logger.setLevel(level)


FLAGS = (
    Flag("pool", STRING, "Networks without a subnet get a part of this one.", "10.77.0.0/16"),
    Flag("encrypt", BOOL, "All networks that are made on this host are encrypted, as with -o encrypted."),
    Flag("resolve", BOOL, "Containers may ask it for all names that this host knows."),
    Flag(
        "data-dir",
        STRING,
        "Where it keeps which networks the engine has.",
        "/var/lib/pyconsul-docker-network",
        value_name="dir",
    ),
    Flag("engine", STRING, "The engine's socket.", "/run/docker.sock", value_name="path"),
    Flag(
        "socket",
        STRING,
        "Where the engine looks for the plugin.",
        "/run/docker/plugins/pyconsul.sock",
        value_name="path",
    ),
    Flag("log-level", STRING, "TRACE, DEBUG, INFO, WARN or ERR.", "INFO", value_name="level"),
)

COMMANDS = {
    "docker-network": CliCommand(
        run,
        sets="C",
        flags=FLAGS,
        about="Runs the plugin that gives the containers of several Docker hosts common networks. Each host needs it, "
        "as root, beside an agent, and before the engine starts. SIGHUP renews this host's key for encrypted networks.",
        examples=("docker-network",),
    )
}
