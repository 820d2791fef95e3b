"""A proxy before the agent may want a name and a password."""

import asyncio

import pytest

import pyconsul


@pytest.mark.parametrize(
    ("given", "sent"), [("user:pass", "dXNlcjpwYXNz"), ("user", "dXNlcjo="), ("jörg:ß", "asO2cmc6w58=")]
)
async def test_basic_auth_from_the_environment_is_sent_by_both_clients(
    monkeypatch: pytest.MonkeyPatch, given: str, sent: str
) -> None:
    """Both clients send the same."""
    monkeypatch.setenv("CONSUL_HTTP_AUTH", given)
    heard = []

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        heard.append((await reader.readuntil(b"\r\n\r\n")).decode())
        writer.write(b'HTTP/1.1 200 OK\r\nContent-Length: 15\r\nConnection: close\r\n\r\n"10.0.0.1:8300"')
        writer.close()

    async with await asyncio.start_server(answer, "127.0.0.1") as proxy:
        address = "{}:{}".format(*proxy.sockets[0].getsockname())
        async with pyconsul.AsyncClient(address) as client:
            await client.leader()
        with pyconsul.Client(address) as blocking:
            await asyncio.to_thread(blocking.leader)
    assert [f"\r\nAuthorization: Basic {sent}\r\n" in head for head in heard] == [True, True]
