"""The child process that looks up the addresses of one auto-join entry, which it reads from stdin.

It imports the provider once, since an upgrade may replace the files, and forks a worker for each lookup: one at once,
and then one at each signal ``AGAIN``. A worker prints a list of addresses or an error text as JSON. This process then
prints ``END`` and a line with the worker's exit code.

This process and each worker lead their own process groups. Each kills its group when the agent is gone, and a
worker also when its lookup has finished or timed out.
"""

import json
import logging
import os
import select
import signal
import sys
import threading
import traceback
from importlib import import_module
from typing import Any

from pyconsul.agent.auto_join.errors import DiscoveryError, no_result_within
from pyconsul.system.lazy_import import preload

AGAIN = signal.SIGUSR1
END = b"\0"

LAZY_MODULES = {"aws": ("boto3", "pyconsul.net.outbound.aws"), "k8s": ("yaml",)}
"""The modules that each provider imports inside functions, and that are therefore preloaded."""


def main() -> None:
    module, argument, environ, timeout_seconds = json.load(sys.stdin.buffer)
    os.environ.clear()  # Python may have added a locale variable to the environment at its start.
    os.environ.update(environ)
    to_agent = os.dup(1)
    nowhere = os.open(os.devnull, os.O_RDWR)
    for descriptor in (0, 1, 2):  # The output of libraries and programs is discarded: it may hold credentials.
        os.dup2(nowhere, descriptor)
    signal.pthread_sigmask(signal.SIG_BLOCK, [AGAIN])
    threading.Thread(target=_end_with_agent, args=(to_agent, None), daemon=True).start()
    # Import errors are not visible here. A lookup that needs a missing module imports it again, and reports the error.
    preload((f"{__package__}.{module}", *LAZY_MODULES.get(module, ())), logging.getLogger("auto-join"))
    while True:
        if (worker := os.fork()) == 0:
            _work(to_agent, module, argument, timeout_seconds)
        _, status = os.waitpid(worker, 0)
        os.write(to_agent, b"%b%d\n" % (END, os.waitstatus_to_exitcode(status)))
        signal.sigwait([AGAIN])


def _work(to_agent: int, module: str, argument: Any, timeout_seconds: float) -> None:
    """Runs one lookup in a forked worker, sends the result to the agent, and kills the worker's process group."""
    os.setpgid(0, 0)
    try:
        signal.pthread_sigmask(signal.SIG_UNBLOCK, [AGAIN])  # Child programs would inherit the blocked signal.
        threading.Thread(target=_end_with_agent, args=(to_agent, timeout_seconds), daemon=True).start()
        _print(to_agent, _result(module, argument))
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


def _print(pipe: int, result: list[str] | str) -> None:
    with os.fdopen(pipe, "w", closefd=False) as output:
        output.write(f"\n{json.dumps(result)}")


def _end_with_agent(pipe: int, timeout_seconds: float | None) -> None:
    """Kills this process group when the agent closes its end of the pipe, or after reporting the timeout.

    An agent that is killed cannot clean up its child processes itself.
    """
    poll = select.poll()
    poll.register(pipe, select.POLLHUP)
    try:
        if timeout_seconds is None:
            poll.poll()
        elif not poll.poll(1000 * timeout_seconds):
            _print(pipe, no_result_within(timeout_seconds))
    finally:
        _end_group()


def _end_group() -> None:
    os.killpg(os.getpid(), signal.SIGKILL)
