"""Runs lookups in a child process (child.py).

Loading a cloud's library would block the event loop and take tens of megabytes for ever, and a thread that waits for a
cloud could not be cancelled.
"""

from __future__ import annotations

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
"""Each is a module of this package with a function ``addresses``."""
GRACE_SECONDS = 2.0
"""The process ends a lookup at its timeout. If it has not after this much more, it is killed."""

_CHILD = "import sys; sys.path[:] = sys.argv[1:]; from pyconsul.agent.auto_join.child import main; main()"


async def lookups(entry: str, timeout_seconds: float) -> AsyncGenerator[list[str] | DiscoveryError, None]:
    """Looks an entry up anew for each item: its addresses, or the error. Closing the generator ends the process.

    Only for entries of the agent's own configuration, and never for one from the network: it may run a program.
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


async def _results_of_process(
    module: str, argument: object, timeout_seconds: float
) -> AsyncGenerator[list[str] | str, None]:
    """Addresses or error texts. The last item says why the process is gone."""
    # By stdin: arguments are public.
    request = json.dumps([module, argument, dict(os.environ), timeout_seconds]).encode()
    flags = ["-I"] * sys.flags.isolated + ["-S"] * sys.flags.no_site
    command = [sys.executable, *flags, "-c", _CHILD, *map(str, sys.path)]
    output = asyncio.StreamReader(limit=sys.maxsize)  # providers limit what they read
    try:
        async with child_process(command, asyncio.StreamReaderProtocol(output), request) as process:
            with suppress(asyncio.IncompleteReadError, ProcessLookupError):  # the process has ended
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
        result: list[str] | str = json.loads(printed.rpartition(b"\n")[2])  # Python may have warned before it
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
