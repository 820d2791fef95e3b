"""Runs the callbacks of requests, so that a bug in one callback cannot stop replication."""

import asyncio
from collections.abc import Callable


def call_back[*Arguments](callback: Callable[[*Arguments], object], *arguments: *Arguments) -> None:
    """Calls ``callback``, and reports an exception to the event loop's handler instead of raising it.

    So an exception concerns this request alone. Otherwise it would stop the server, and a bug in the response to one
    request could stop all servers.
    """
    try:
        callback(*arguments)
    except Exception as error:
        asyncio.get_running_loop().call_exception_handler({"message": "a request failed", "exception": error})
