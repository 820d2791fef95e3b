"""UDP checks, and the addresses of TCP checks."""

import asyncio
import socket
from collections.abc import Iterator

import pytest

from pyconsul.local.check_sockets import run_tcp, run_udp
from pyconsul.local.definitions import CheckDefinition
from pyconsul.model.catalog import CRITICAL, PASSING
from pyconsul.net.outbound import addresses
from tests.unit.local.listening import listening

FOR_EVER_S = 1e5


@pytest.fixture
def listener() -> Iterator[socket.socket]:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as made:
        made.bind(("127.0.0.1", 0))
        made.setblocking(False)
        yield made


def address_of(listener: socket.socket) -> str:
    return f"127.0.0.1:{listener.getsockname()[1]}"


async def test_a_udp_check_passes_on_a_reply(listener: socket.socket) -> None:
    loop, address = asyncio.get_running_loop(), address_of(listener)
    check = asyncio.ensure_future(run_udp(CheckDefinition(udp=address), FOR_EVER_S))
    asked, client = await loop.sock_recvfrom(listener, 10)
    assert asked == b"" and not check.done()
    await loop.sock_sendto(listener, b"fine", client)
    assert await check == (PASSING, f"UDP connect {address}: Success")


@pytest.mark.virtual_time
async def test_udp_check_passes_on_a_timeout_and_is_critical_on_connection_refused(listener: socket.socket) -> None:
    address = address_of(listener)
    assert await run_udp(CheckDefinition(udp=address), 0.05) == (PASSING, f"UDP connect {address}: Success")
    listener.close()
    refused = f"dial udp {address}: connect: connection refused"
    assert await run_udp(CheckDefinition(udp=address), FOR_EVER_S) == (CRITICAL, refused)


async def test_udp_check_address_without_a_host_connects_to_localhost(listener: socket.socket) -> None:
    port = listener.getsockname()[1]
    check = asyncio.create_task(run_udp(CheckDefinition(udp=f":{port}"), FOR_EVER_S))
    loop = asyncio.get_running_loop()
    asked, sender = await loop.sock_recvfrom(listener, 10)
    await loop.sock_sendto(listener, b"here", sender)
    assert (asked, await check) == (b"", (PASSING, f"UDP connect :{port}: Success"))


async def test_udp_check_with_a_missing_or_invalid_port_is_critical() -> None:
    assert (await run_udp(CheckDefinition(udp="no port"), FOR_EVER_S))[0] == CRITICAL
    assert (await run_udp(CheckDefinition(udp="127.0.0.1:99999"), FOR_EVER_S))[0] == CRITICAL


async def test_a_port_may_be_given_by_its_service_name(monkeypatch: pytest.MonkeyPatch) -> None:
    async with listening(lambda reader, _: reader.read()) as port:
        monkeypatch.setattr(socket, "getservbyname", lambda *asked: {("postgresql", "tcp"): port}[asked])
        assert await run_tcp(CheckDefinition(tcp=":PostgreSQL"), 60) == (PASSING, "TCP connect :PostgreSQL: Success")


async def test_tcp_check_tries_the_next_resolved_address_when_the_first_hangs(monkeypatch: pytest.MonkeyPatch) -> None:
    connect = addresses._connect

    async def look_up(*_: object, **__: object) -> list[tuple[object, ...]]:
        return [(socket.AF_INET, (host, port)) for host in ("127.0.0.2", "127.0.0.3", "127.0.0.1")]

    async def silent_first(connection: socket.socket, target: tuple[str, int]) -> None:
        await (asyncio.Event().wait() if target[0] == "127.0.0.2" else connect(connection, target))

    async with listening(lambda reader, _: reader.read()) as port:
        monkeypatch.setattr(addresses, "look_up", look_up)
        monkeypatch.setattr(addresses, "_connect", silent_first)
        monkeypatch.setattr(addresses, "NEXT_ADDRESS_SECONDS", 0.01)
        assert (await run_tcp(CheckDefinition(tcp=f"web:{port}"), 60))[0] == PASSING


@pytest.mark.parametrize("by_name", [True, False])
async def test_an_ipv6_address_that_is_not_link_local_may_have_a_zone(by_name: bool) -> None:
    index, name = socket.if_nameindex()[0]
    targets = await addresses.resolve(f"[::1%{name if by_name else index}]:80")
    assert targets == [(socket.AF_INET6, ("::1", 80, 0, index))]


async def test_ipv6_zone_that_names_an_unknown_interface_is_ignored() -> None:
    assert await addresses.resolve("[::1%unknown]:80") == [(socket.AF_INET6, ("::1", 80, 0, 0))]
