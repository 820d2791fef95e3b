"""Queries a server for the data format (``formats.py``) that it reads."""

from __future__ import annotations

import asyncio

from pyconsul.errors import RpcError, detached
from pyconsul.net.dial import DIAL_SECONDS_MAX
from pyconsul.net.rpc import GET_VERSION, RpcFailure
from pyconsul.net.rpc_client import RpcClient


async def probe_format(client: RpcClient) -> int:
    """Asks a server for the number of its data format. Raises RpcError if the server does not reply."""
    replied: asyncio.Future[RpcFailure | RpcError | None] = asyncio.get_running_loop().create_future()

    def done(failure: RpcFailure | RpcError | None, result: bytes) -> None:
        """Passes the call's outcome to the waiting task.

        An error reply is acceptable: older servers lack the method, and their format is known from the handshake.
        """
        if not replied.done():  # The future is already done if the wait timed out or was cancelled.
            replied.set_result(failure)

    number = client.call(GET_VERSION, None, done)
    try:
        async with asyncio.timeout(DIAL_SECONDS_MAX):
            if isinstance(failure := await replied, RpcError):
                raise detached(failure)
            return client.format
    except TimeoutError as error:
        raise RpcError(f"{client.address} does not tell its version: i/o timeout", sent=True) from error
    finally:
        client.forget(number)
