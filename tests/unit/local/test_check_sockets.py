"""UDP checks. (TCP checks: test_check_runner.py)"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Iterator

import pytest

from pyconsul.local.check_sockets import run_udp
from pyconsul.local.definitions import CheckDefinition
from pyconsul.model.catalog import CRITICAL, PASSING

FOR_EVER_S = 1e5


@pytest.fixture
def listener() -> Iterator[socket.socket]:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as made:
        made.bind(("127.0.0.1", 0))
        made.setblocking(False)
        yield made


def address_of(listener: socket.socket) -> str:
    return f"127.0.0.1:{listener.getsockname()[1]}"


async def test_an_answer_passes(listener: socket.socket) -> None:
    loop, address = asyncio.get_running_loop(), address_of(listener)
    check = asyncio.ensure_future(run_udp(CheckDefinition(udp=address), FOR_EVER_S))
    asked, client = await loop.sock_recvfrom(listener, 10)
    assert asked == b"" and not check.done()
    await loop.sock_sendto(listener, b"fine", client)
    assert await check == (PASSING, f"UDP connect {address}: Success")


async def test_silence_passes_and_a_refusal_does_not(listener: socket.socket) -> None:
    address = address_of(listener)
    assert await run_udp(CheckDefinition(udp=address), 0.05) == (PASSING, f"UDP connect {address}: Success")
    listener.close()
    refused = f"dial udp {address}: connect: connection refused"
    assert await run_udp(CheckDefinition(udp=address), FOR_EVER_S) == (CRITICAL, refused)


async def test_an_address_without_a_host_is_on_this_machine(listener: socket.socket) -> None:
    port = listener.getsockname()[1]
    check = asyncio.create_task(run_udp(CheckDefinition(udp=f":{port}"), FOR_EVER_S))
    loop = asyncio.get_running_loop()
    asked, sender = await loop.sock_recvfrom(listener, 10)
    await loop.sock_sendto(listener, b"here", sender)
    assert (asked, await check) == (b"", (PASSING, f"UDP connect :{port}: Success"))


async def test_bad_addresses_are_critical() -> None:
    assert (await run_udp(CheckDefinition(udp="no port"), FOR_EVER_S))[0] == CRITICAL
    assert (await run_udp(CheckDefinition(udp="127.0.0.1:99999"), FOR_EVER_S))[0] == CRITICAL
