"""Calls back the owner of a request from the replicated path."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import TypeVarTuple

Arguments = TypeVarTuple("Arguments")


def call_back(callback: Callable[[*Arguments], object], *arguments: *Arguments) -> None:
    """An exception is reported like that of any callback of the event loop, and concerns this request alone.

    Otherwise it would stop the server, and a bug in the response to one request could stop all servers.
    """
    try:
        callback(*arguments)
    except Exception as error:
        asyncio.get_running_loop().call_exception_handler({"message": "a request failed", "exception": error})
