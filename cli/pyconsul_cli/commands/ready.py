"""The ``pyconsul ready`` command, which checks whether an agent can serve reads and writes.

Readiness probes run it every few seconds, so this module imports little.
"""

import time

from pyconsul.client.http.errors import ClientError, StatusError
from pyconsul.codec.duration import SECOND
from pyconsul.codec.go_flags import DURATION, Flag
from pyconsul_cli.command import CliCommand, CommandError, Context
lazy from pyconsul.client.http.client import Client

TIMEOUT_SECONDS = 2.0
"""The timeout of each request. A running agent answers within a second."""
PAUSE_SECONDS = 0.1
NO_ENDPOINT = "The agent has no /v1/status/ready: it is Consul."


def run(context: Context) -> int:
    context.no_arguments()
    wait_seconds = context.flags.integer("wait") / SECOND
    if wait_seconds < 0:
        raise CommandError("-wait must not be negative")
    client = context.client()
    client.timeout_s = TIMEOUT_SECONDS
    deadline = time.monotonic() + wait_seconds
    told = ""
    while error := _ask(client):
        reason = _reason(error)
        if time.monotonic() >= deadline or reason == NO_ENDPOINT:
            raise CommandError(f"Not ready: {reason}") from error
        if reason != told:
            context.hint(f"Waiting: {reason}")
            told = reason
        time.sleep(PAUSE_SECONDS)
    context.out("Ready")
    return 0


def _ask(client: Client) -> ClientError | None:
    try:
        client.get("/v1/status/ready")
    except ClientError as error:
        return error
    return None


def _reason(error: ClientError) -> str:
    if isinstance(error, StatusError) and error.code == 503:
        return error.body.decode(errors="replace").strip()
    return NO_ENDPOINT if isinstance(error, StatusError) and error.code == 404 else str(error)


COMMANDS = {
    "ready": CliCommand(
        run,
        sets="C",
        flags=(
            Flag(
                "wait",
                DURATION,
                "Longest time to retry until the agent is ready, even if it does not listen yet. With 0, the default, "
                "the command checks once.",
            ),
        ),
        about="Checks whether the agent can serve reads and writes now, for readiness probes and scripts. It needs no "
        "ACL token.\n\n"
        "It exits with 0 if the agent is ready. Otherwise it prints the reason on stderr and exits with 1.",
        examples=("ready", "ready -wait=30s"),
    )
}
