"""The client in programs with many open files."""

import asyncio
import os
import resource

import pytest

from pyconsul import AsyncClient, Client
from pyconsul.testing.memory_server import server

OPEN = 1100
"""Above what ``select`` knows."""


def test_a_connection_with_a_high_file_descriptor_is_reused() -> None:
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if hard < 2 * OPEN:
        pytest.skip(f"this user may open {hard} files only")
    with server() as consul:
        resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, 2 * OPEN), hard))
        opened = [os.open(os.devnull, os.O_RDONLY) for _ in range(OPEN)]
        try:
            client = Client(consul.url)
            client.kv["a"] = "1"
            assert client.kv["a"] == b"1"
        finally:
            for each in opened:
                os.close(each)
            resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


async def test_async_client_runs_more_than_100_concurrent_requests_over_a_unix_socket(tmp_path) -> None:
    everybody = asyncio.Barrier(101)

    async def answer(reader, writer) -> None:
        await reader.readuntil(b"\r\n\r\n")
        await everybody.wait()
        writer.write(b'HTTP/1.1 200 OK\r\nContent-Length: 3\r\nConnection: close\r\n\r\n"a"')
        writer.close()

    path = tmp_path / "socket"
    async with await asyncio.start_unix_server(answer, path, backlog=128), AsyncClient(f"unix://{path}") as client:
        assert await asyncio.gather(*(client.leader() for _ in range(everybody.parties))) == ["a"] * everybody.parties
