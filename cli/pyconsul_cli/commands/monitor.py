"""The ``pyconsul monitor`` command, which streams an agent's log."""

lazy from types import FrameType

from pyconsul.client.http.errors import RequestError
from pyconsul.codec.go_flags import BOOL, STRING, Flag
from pyconsul_cli.command import CliCommand, CommandError, Context, failing
from pyconsul_cli.signals import on_end_signals

ENDED = "\nRemote side ended the monitor! This usually means that the\nremote side has exited or crashed."


def _interrupt(number: int, frame: FrameType | None) -> None:
    raise KeyboardInterrupt


def run(context: Context) -> int:
    as_json = context.flags.boolean("log-json")
    query = [("loglevel", context.flags.string("log-level"))]
    if as_json:
        query.append(("logjson", "true"))
    client = context.client()
    started = False
    try:
        with (
            on_end_signals(_interrupt),
            failing("Error starting JSON monitor" if as_json else "Error starting monitor"),
        ):
            rest = bytearray()
            for chunk in client.stream("GET", "/v1/agent/monitor", query):
                started = True
                lines, newline, begun = chunk.rpartition(b"\n")
                if newline:
                    context.write(bytes(rest) + lines + newline)
                    context.io.stdout.flush()
                    rest.clear()
                rest += begun
            context.write(bytes(rest))
    except KeyboardInterrupt:
        return 0
    except CommandError as error:
        if not started or not isinstance(error.__cause__, RequestError):
            raise
    context.out(ENDED)
    return 1


COMMANDS = {
    "monitor": CliCommand(
        run,
        sets="C",
        flags=(
            Flag(
                "log-level",
                STRING,
                "Lowest log level to show: TRACE, DEBUG, INFO, WARN or ERR.",
                "INFO",
                value_name="level",
            ),
            Flag("log-json", BOOL, "Print each log message as a JSON object."),
        ),
        about="Streams the agent's new log messages until Ctrl-C. -log-level is independent of the agent's own log "
        "level, so you can see debug messages without reconfiguring the agent.",
        examples=("monitor -log-level=DEBUG",),
    )
}
