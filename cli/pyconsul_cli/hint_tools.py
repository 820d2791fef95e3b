"""Helpers for error hints and ``doctor``: requests with a short timeout, and command lines for the user to copy."""

lazy from collections.abc import Container, Sequence
lazy from shlex import join

from pyconsul.client.http.client import Client, Query
from pyconsul_cli.terminal import INDENT
lazy from pyconsul_cli.command import Context

TIMEOUT_SECONDS = 3.0
START_BYTES = 4096


def lookup_client(client: Client, *, same_query: bool = True) -> Client:
    """Returns a second client for the same agent and token, with a short timeout.

    With ``same_query``, it also keeps the first client's default query parameters, such as the datacenter.
    """
    second = Client(client.settings, client.query, client.read_query) if same_query else Client(client.settings)
    second.timeout_s = TIMEOUT_SECONDS
    return second


def start_of(client: Client, path: str, query: Query = ()) -> bytes:
    """Sends a GET and returns the start of the body, reading little more than START_BYTES. Raises ClientError."""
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
    """Builds an indented, shell-quoted command line for a hint to suggest.

    The line runs the current command, or the command ``name``, with ``flags`` added and with new ``arguments``. It
    keeps the flags that the user gave, except those in ``without``, so that it reaches the same agent and datacenter.
    For another command, it keeps only the common flags. The value of -token is replaced by a placeholder.
    """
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
