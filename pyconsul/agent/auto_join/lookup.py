"""Runs the address lookups of cloud auto-join in a child process (child.py).

In the agent's own process, loading a cloud's library would block the event loop and permanently take tens of megabytes,
and a thread that waits for a cloud could not be cancelled.
"""

import asyncio
import json
import os
import sys
from collections.abc import AsyncGenerator
from contextlib import aclosing, suppress

from pyconsul.agent.auto_join.child import AGAIN, END
from pyconsul.agent.auto_join.errors import DiscoveryError, no_result_within
from pyconsul.codec.join_entry import EXEC, command_of, parse_pairs, provider_of
from pyconsul.errors import DecodeError
from pyconsul.system.oserrors import exit_text
from pyconsul.system.processes import StartError, child_process

PROVIDERS = ("aws", "gce", "k8s")
"""The supported providers. Each is a module of this package with a function ``addresses``."""
GRACE_SECONDS = 2.0
"""How long after a lookup's timeout the child process is killed, if it has not ended the lookup by itself."""

_CHILD = "import sys; sys.path[:] = sys.argv[1:]; from pyconsul.agent.auto_join.child import main; main()"


async def lookups(entry: str, timeout_seconds: float) -> AsyncGenerator[list[str] | DiscoveryError]:
    """Looks up an auto-join entry at each iteration, and yields its addresses or the error.

    Closing the generator ends the child process. An entry may run a program, so it must come from the agent's own
    configuration, and never from the network.
    """
    while True:
        try:
            line = command_of(entry)
            module, argument = _provider(entry) if line is None else ("exec", line)
        except DiscoveryError as error:
            yield error
            continue
        async with aclosing(_results_of_process(module, argument, timeout_seconds)) as results:
            async for result in results:
                yield DiscoveryError(f"discover-{module}: {result}") if isinstance(result, str) else result


async def _results_of_process(module: str, argument: object, timeout_seconds: float) -> AsyncGenerator[list[str] | str]:
    """Starts a lookup process, and yields addresses or an error text for each lookup.

    The last item is an error text that says why the process has ended.
    """
    # The request goes through stdin, because other users can see a process's arguments.
    request = json.dumps([module, argument, dict(os.environ), timeout_seconds]).encode()
    flags = ["-I"] * sys.flags.isolated + ["-S"] * sys.flags.no_site
    command = [sys.executable, *flags, "-c", _CHILD, *map(str, sys.path)]
    output = asyncio.StreamReader(limit=sys.maxsize)  # The providers already limit how much they read.
    try:
        async with child_process(command, asyncio.StreamReaderProtocol(output), request) as process:
            # Both errors mean that the child process has ended.
            with suppress(asyncio.IncompleteReadError, ProcessLookupError):
                while True:
                    async with asyncio.timeout(timeout_seconds + GRACE_SECONDS):
                        printed = await output.readuntil(END)
                        code = int(await output.readuntil(b"\n"))
                    yield _decode(printed.removesuffix(END), code)
                    process.send_signal(AGAIN)
            code = await process.wait()
        yield _decode(b"", code)
    except StartError as error:
        yield str(error)
    except TimeoutError:
        yield no_result_within(timeout_seconds)


def _decode(printed: bytes, exit_code: int) -> list[str] | str:
    try:
        # The result is the last line, because Python may have printed warnings before it.
        result: list[str] | str = json.loads(printed.rpartition(b"\n")[2])
    except ValueError:
        result = f"the lookup ended without a result: {exit_text(exit_code)}"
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
