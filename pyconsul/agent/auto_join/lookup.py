"""Runs a lookup in a child process.

Loading a cloud's library would block the event loop and take tens of megabytes for ever, and a thread that waits for a
cloud could not be cancelled.
"""

from __future__ import annotations

import asyncio
import json
import os
import sys

from pyconsul.agent.auto_join.errors import DiscoveryError
from pyconsul.codec.duration import format_seconds
from pyconsul.codec.join_entry import EXEC, command_of, parse_pairs, provider_of
from pyconsul.errors import DecodeError
from pyconsul.system.oserrors import exit_text
from pyconsul.system.processes import StartError, child_process

PROVIDERS = ("aws", "gce", "k8s")
"""Each is a module of this package with a function ``addresses``."""

_CHILD = "import sys; sys.path[:] = sys.argv[1:]; from pyconsul.agent.auto_join.child import main; main()"


async def look_up(entry: str, timeout_seconds: float) -> list[str]:
    """The addresses for an entry of the agent's own configuration, and never for one from the network: it may run a
    program. Raises DiscoveryError."""
    line = command_of(entry)
    module, argument = _provider(entry) if line is None else ("exec", line)
    request = json.dumps([module, argument, dict(os.environ)]).encode()  # by stdin: arguments are public
    flags = ["-I"] * sys.flags.isolated + ["-S"] * sys.flags.no_site
    command = [sys.executable, *flags, "-c", _CHILD, *map(str, sys.path)]
    output = asyncio.StreamReader()
    try:
        async with (
            child_process(command, asyncio.StreamReaderProtocol(output), request) as process,
            asyncio.timeout(timeout_seconds),
        ):
            printed = await output.read()
            code = await process.wait()
    except StartError as error:
        raise DiscoveryError(f"discover-{module}: {error}") from None
    except TimeoutError:
        raise DiscoveryError(f"discover-{module}: no result within {format_seconds(timeout_seconds)}") from None
    try:
        result: list[str] | str = json.loads(printed.rpartition(b"\n")[2])  # Python may have warned before it
    except ValueError:
        result = f"the lookup ended without a result: {exit_text(code)}"
    if isinstance(result, str):
        raise DiscoveryError(f"discover-{module}: {result}")
    return result


def _provider(entry: str) -> tuple[str, dict[str, str]]:
    try:
        pairs = parse_pairs(entry)
    except DecodeError as error:
        raise DiscoveryError(f"discover: {error}") from None
    name = pairs.get("provider")
    if not name:
        raise DiscoveryError("discover: no provider")
    if name not in PROVIDERS:
        raise DiscoveryError(
            f"discover: unknown provider {provider_of(entry)}: pyconsul has {', '.join(PROVIDERS)}. "
            f"For any other, name a program that prints addresses: {EXEC}COMMAND"
        )
    return name, pairs
