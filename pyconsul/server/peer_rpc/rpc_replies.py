"""Sends the replies of RPC handlers, and turns their exceptions into RPC failures."""

import asyncio
import weakref
from collections.abc import Coroutine
from typing import Any

from pyconsul.errors import PyconsulError
from pyconsul.net.rpc import Reply
from pyconsul.server.peer_rpc import rpc_methods
from pyconsul.system.failures import error_for_caller, reported_as
from pyconsul.system.tasks import Tasks


def send_reply(reply: Reply, result: object) -> None:
    """Sends a result, or a PyconsulError as the matching RPC failure."""
    if isinstance(result, PyconsulError):
        reply(rpc_methods.failure_of(result), b"")
    else:
        try:
            reply(None, rpc_methods.encode_result(result))
        except Exception as error:
            send_reply(reply, error_for_caller("an RPC reply", error))


class ReplyTasks:
    """A group of tasks that run coroutines as RPC handlers, and reply with their results.

    An unexpected exception is sent as an internal error.
    """

    def __init__(self) -> None:
        self._tasks = Tasks(reported_as("an RPC reply"))
        self.stop = self._tasks.stop

    def start(self, work: Coroutine[Any, Any, object], reply: Reply) -> asyncio.Task[None]:
        async def run() -> None:
            try:
                result = await work
            except Exception as error:
                result = error_for_caller("an RPC handler", error)
            send_reply(reply, result)

        running = run()
        # If the task is cancelled before its first step, ``work`` is never awaited and must be closed.
        weakref.finalize(running, work.close)
        return self._tasks.start(running)
