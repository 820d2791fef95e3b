"""Sends the replies of RPC handlers."""

from __future__ import annotations

from collections.abc import Awaitable

from pyconsul.errors import PyconsulError
from pyconsul.net.rpc import Reply
from pyconsul.server import rpc_methods
from pyconsul.system.tasks import Tasks


def send_reply(reply: Reply, result: object) -> None:
    """Sends a result, or a PyconsulError as the matching RPC failure."""
    if isinstance(result, PyconsulError):
        reply(rpc_methods.failure_of(result), b"")
    else:
        reply(None, rpc_methods.encode_result(result))


class ReplyTasks:
    """Runs coroutines as RPC handlers, and replies with their results."""

    def __init__(self) -> None:
        self._tasks = Tasks()
        self.stop = self._tasks.stop

    def start(self, work: Awaitable[object], reply: Reply) -> None:
        async def run() -> None:
            try:
                result = await work
            except PyconsulError as error:
                result = error
            send_reply(reply, result)

        self._tasks.start(run())
