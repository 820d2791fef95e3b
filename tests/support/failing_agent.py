"""``pyconsul agent`` with the planted fault that its first argument names. Most are set off by SIGUSR2."""

import asyncio
import resource
import signal
import sys
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any

from pyconsul.agent import main
from pyconsul.agent.process import forced_exit
from pyconsul.agent.server_agent import ServerAgent
from pyconsul.errors import StorageError

CAUSE = "the planted failure"


def bug(*_: object) -> None:
    raise ZeroDivisionError(CAUSE)


async def async_bug(*_: object) -> None:
    bug()


def fail(agent: ServerAgent) -> None:
    agent.supervisor.fail(StorageError(CAUSE))


async def fail_and_hang(agent: ServerAgent, *_: object) -> None:
    asyncio.get_running_loop().call_soon(fail, agent)
    await asyncio.Event().wait()


def stop_with(part: Callable[[], Any]) -> Callable[[ServerAgent], None]:
    def fault(agent: ServerAgent) -> None:
        agent.supervisor.at_stop(part)
        fail(agent)

    return fault


def exhaust_memory(agent: ServerAgent) -> None:
    """Forbids the process to grow, and raises MemoryError."""
    used = next(line for line in Path("/proc/self/status").read_text().splitlines() if line.startswith("VmData"))
    resource.setrlimit(resource.RLIMIT_DATA, (int(used.split()[1]) * 1024, resource.RLIM_INFINITY))
    bytes(2**30)


WHILE_RUNNING: dict[str, Callable[[ServerAgent], object]] = {
    "failure": fail,
    "task": lambda agent: agent.supervisor.tasks.start(async_bug()),
    "thread": lambda agent: threading.Thread(target=bug).start(),
    "callback": bug,
    "stop-raises": stop_with(async_bug),
    "stop-hangs": stop_with(asyncio.Event().wait),
    "stop-blocks": stop_with(threading.Event().wait),
    "no-memory": exhaust_memory,
}
REPLACED: dict[str, tuple[str, Callable[[ServerAgent], object]]] = {
    "failure-in-start": ("_start_lan", fail_and_hang),
    "bug-in-start": ("_start_lan", async_bug),
    "failure-in-leave": ("_leave_cluster", fail_and_hang),
}


def plant(fault: str) -> None:
    if fault in REPLACED:
        setattr(ServerAgent, *REPLACED[fault])
        return
    start = ServerAgent.start

    async def start_with_fault(agent: ServerAgent) -> None:
        asyncio.get_running_loop().add_signal_handler(signal.SIGUSR2, WHILE_RUNNING[fault], agent)
        await start(agent)

    ServerAgent.start = start_with_fault  # type: ignore[method-assign,assignment]
    if fault in ("stop-hangs", "stop-blocks"):
        forced_exit.SHUTDOWN_SECONDS_MAX = 0.2


if __name__ == "__main__":
    plant(sys.argv[1])
    sys.exit(main.run(sys.argv[2:]))
