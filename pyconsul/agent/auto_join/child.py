"""The process of one lookup: reads the request from stdin, and prints a list of addresses or an error text as JSON.

It leads a process group, which it ends when it is done, or when the agent is gone.
"""

from __future__ import annotations

import json
import os
import select
import signal
import sys
import threading
import traceback
from importlib import import_module
from typing import Any

from pyconsul.agent.auto_join.errors import DiscoveryError


def main() -> None:
    module, argument, environ = json.load(sys.stdin.buffer)
    os.environ.clear()  # Python's start may have added a locale
    os.environ.update(environ)
    to_agent = os.dup(1)
    nowhere = os.open(os.devnull, os.O_RDWR)
    for descriptor in (0, 1, 2):  # what libraries and programs print may hold credentials
        os.dup2(nowhere, descriptor)
    threading.Thread(target=_end_with_agent, args=(to_agent,), daemon=True).start()
    try:
        with os.fdopen(to_agent, "w", closefd=False) as output:
            output.write(f"\n{json.dumps(_result(module, argument))}")
    finally:
        _end_group()


def _result(module: str, argument: Any) -> list[str] | str:
    try:
        return list(dict.fromkeys(import_module(f"{__package__}.{module}").addresses(argument)))
    except DiscoveryError as error:
        return str(error)
    except Exception as error:
        place = traceback.extract_tb(error.__traceback__)[-1]
        return f"unexpected {type(error).__name__} at {place.filename}:{place.lineno}"


def _end_with_agent(pipe: int) -> None:
    """Waits until the pipe has no reader: an agent that is killed cannot clean up."""
    poll = select.poll()
    poll.register(pipe, select.POLLHUP)
    poll.poll()
    _end_group()


def _end_group() -> None:
    os.killpg(os.getpid(), signal.SIGKILL)
