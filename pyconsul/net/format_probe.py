"""Queries a server for the data format (``formats.py``) that it reads."""

from __future__ import annotations

import asyncio

from pyconsul.errors import RpcError
from pyconsul.net.dial import DIAL_SECONDS_MAX
from pyconsul.net.rpc import GET_VERSION, RpcFailure
from pyconsul.net.rpc_client import RpcClient


async def probe_format(client: RpcClient) -> int:
    """Raises RpcError if the server does not reply."""
    replied: asyncio.Future[int] = asyncio.get_running_loop().create_future()

    def done(failure: RpcFailure | RpcError | None, result: bytes) -> None:
        """Older servers do not have this method; their format is known from the handshake."""
        if replied.done():  # timed out or cancelled
            return
        if isinstance(failure, RpcError):
            replied.set_exception(failure)
        else:
            replied.set_result(client.format)

    number = client.call(GET_VERSION, None, done)
    try:
        async with asyncio.timeout(DIAL_SECONDS_MAX):
            return await replied
    except TimeoutError as error:
        raise RpcError(f"{client.address} does not tell its version: i/o timeout", sent=True) from error
    finally:
        client.forget(number)
