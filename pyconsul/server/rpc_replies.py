"""Sends the replies of RPC handlers."""

from __future__ import annotations

import asyncio
import weakref
from collections.abc import Coroutine
from typing import Any

from pyconsul.errors import PyconsulError
from pyconsul.net.rpc import Reply
from pyconsul.server import rpc_methods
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
    """Runs coroutines as RPC handlers, and replies with their results. An unexpected exception is an internal error."""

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
        weakref.finalize(running, work.close)  # the task may be cancelled before its first step
        return self._tasks.start(running)
