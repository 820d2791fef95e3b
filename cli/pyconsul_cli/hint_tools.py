"""What hints are made of: short lookups that check a claim, and command lines to copy."""

from __future__ import annotations

from pyconsul.client.http.client import Client
from pyconsul_cli.terminal import INDENT

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Container, Sequence

    from pyconsul.client.http.client import Query
    from pyconsul_cli.command import Context

TIMEOUT_SECONDS = 3.0
START_BYTES = 4096


def lookup_client(client: Client, *, same_query: bool = True) -> Client:
    """A second client for the same agent and token, with a timeout. ``same_query``: also for the same datacenter."""
    second = Client(client.settings, client.query, client.read_query) if same_query else Client(client.settings)
    second.timeout_s = TIMEOUT_SECONDS
    return second


def start_of(client: Client, path: str, query: Query = ()) -> bytes:
    """A response's body, of which little more than START_BYTES is transferred. Raises ClientError."""
    body = b""
    with lookup_client(client) as lookup:
        for chunk in lookup.stream("GET", path, query):
            body += chunk
            if len(body) > START_BYTES:
                break
    return body


def command_line(
    context: Context, flags: Sequence[str], arguments: Sequence[str], without: Container[str] = (), name: str = ""
) -> str:
    """An indented command line, quoted for a shell: this command or ``name``, with further flags and other arguments.

    It keeps the flags that were given, so that it goes to the same agent and datacenter; for another command, only the
    common ones. A token is not repeated.
    """
    from shlex import join

    words = ["pyconsul", *(name or context.command.name).split()]
    for flag in (*context.command.common_flags, *(() if name else context.command.own_flags)):
        if flag.name in context.flags.given and flag.name not in without:
            value = "TOKEN" if flag.name == "token" else context.flags.optional(flag.name)
            if isinstance(value, list | dict):  # a flag that may be repeated
                items = value if isinstance(value, list) else map(flag.separator.join, value.items())
                words += [f"-{flag.name}={item}" for item in items]
            elif value is not False:
                words.append(f"-{flag.name}" if value is True else f"-{flag.name}={value}")
    dashes = ["--"] if any(argument.startswith("-") for argument in arguments) else []
    return INDENT + join([*words, *flags, *dashes, *arguments])
