"""Connections to servers come from the bound address, and from another one only if that does not work."""

import asyncio
import errno
import logging
import socket
from collections.abc import AsyncIterator
from typing import Any

import pytest

from pyconsul.errors import RpcError
from pyconsul.net import dial, source_address
from pyconsul.net.dial import Dialer

BOUND, CHOSEN = "127.0.0.77", "127.0.0.1"
REFUSED = ConnectionRefusedError(errno.ECONNREFUSED, "refused")
NO_ROUTE = OSError(errno.ENETUNREACH, "no route")
SILENT, OPEN = "silent", "open"


class Firewall:
    """A server behind a firewall. ``bound`` and ``unbound``: what becomes of the attempts; the last entry repeats."""

    def __init__(self) -> None:
        self.bound: list[OSError | str] = [OPEN]
        self.unbound: list[OSError | str] = [OPEN]
        self.port = self.waiting = 0
        self.sources: asyncio.Queue[str] = asyncio.Queue()
        self.dialer = Dialer()
        self.dialer.bind(BOUND, logging.getLogger("test"))
        self._loop = asyncio.get_running_loop()

    def __getattr__(self, name: str) -> Any:
        return getattr(self._loop, name)

    async def create_connection(self, *arguments: Any, local_addr: Any) -> Any:
        fates = self.bound if local_addr else self.unbound
        fate = fates.pop(0) if len(fates) > 1 else fates[0]
        if isinstance(fate, OSError):
            raise fate
        if fate == SILENT:
            self.waiting += 1
            try:
                await asyncio.Event().wait()
            finally:
                self.waiting -= 1
        return await self._loop.create_connection(*arguments, local_addr=local_addr)

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if await reader.read(1):
            self.sources.put_nowait(writer.get_extra_info("peername")[0])
        writer.close()

    async def source(self) -> str:
        """Dials. Returns where the protocol byte came from."""
        closed = asyncio.Event()
        await self.dialer.dial(f"127.0.0.1:{self.port}", 1, lambda *_: None, lambda *_: closed.set())
        await asyncio.wait_for(closed.wait(), 30)
        return self.sources.get_nowait()


@pytest.fixture
async def firewall(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Firewall]:
    with socket.socket() as probe:
        try:
            probe.bind((BOUND, 0))
        except OSError:
            pytest.skip("this host has one loopback address")
    found = Firewall()

    class WithFirewall:
        def __getattr__(self, name: str) -> Any:
            return (lambda: found) if name == "get_running_loop" else getattr(asyncio, name)

    monkeypatch.setattr(source_address, "asyncio", WithFirewall())
    monkeypatch.setattr(source_address, "HEAD_START_SECONDS", 60.0)
    monkeypatch.setattr(dial, "DIAL_SECONDS_MAX", 30.0)
    async with await asyncio.start_server(found.serve, "127.0.0.1", 0) as server:
        found.port = server.sockets[0].getsockname()[1]
        yield found


def warnings(caplog: pytest.LogCaptureFixture) -> list[dict[str, str]]:
    return [each.__dict__["pairs"] for each in caplog.records if each.message == source_address.UNBOUND]


@pytest.mark.parametrize(("address", "source"), [(BOUND, BOUND), ("0.0.0.0", CHOSEN), ("::", CHOSEN)])
async def test_dial_uses_the_bind_address_as_its_source_unless_it_is_a_wildcard(
    firewall: Firewall, caplog: pytest.LogCaptureFixture, address: str, source: str
) -> None:
    firewall.dialer.bind(address, logging.getLogger("test"))
    assert await firewall.source() == source and not warnings(caplog)


@pytest.mark.parametrize("address", ["192.0.2.77", "::1"], ids=["gone from the host", "other family"])
async def test_dials_from_an_unusable_bind_address_fall_back_to_another_source_with_one_warning(
    firewall: Firewall, caplog: pytest.LogCaptureFixture, address: str
) -> None:
    firewall.dialer.bind(address, logging.getLogger("test"))
    assert [await firewall.source(), await firewall.source()] == [CHOSEN, CHOSEN]
    [warning] = warnings(caplog)
    assert (warning["bind_addr"], warning["source"]) == (address, CHOSEN)


@pytest.mark.parametrize("fate", [REFUSED, NO_ROUTE])
async def test_dials_return_to_the_bind_address_once_it_works_again(firewall: Firewall, fate: OSError) -> None:
    firewall.bound = [fate, fate, OPEN]
    assert [await firewall.source(), await firewall.source()] == [CHOSEN, BOUND]


async def test_a_dial_falls_back_if_a_firewall_drops_the_bound_address(
    firewall: Firewall, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(source_address, "HEAD_START_SECONDS", 0.001)
    firewall.bound = [SILENT]
    assert await firewall.source() == CHOSEN
    assert warnings(caplog)[0]["error"] == "i/o timeout" and firewall.waiting == 0


async def test_dial_uses_the_bind_address_if_the_server_starts_just_after_a_refusal(
    firewall: Firewall, caplog: pytest.LogCaptureFixture
) -> None:
    firewall.bound = [REFUSED, OPEN]
    assert await firewall.source() == BOUND and not warnings(caplog)


@pytest.mark.parametrize(
    ("bound", "unbound"),
    [(REFUSED, REFUSED), (REFUSED, SILENT), (SILENT, REFUSED), (REFUSED, NO_ROUTE), (NO_ROUTE, REFUSED)],
)
async def test_a_refused_dial_fails_without_waiting_for_the_dial_timeout(
    firewall: Firewall, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch, bound: Any, unbound: Any
) -> None:
    monkeypatch.setattr(source_address, "HEAD_START_SECONDS", 0.001)
    firewall.bound, firewall.unbound = [bound], [unbound]
    with pytest.raises(RpcError, match="connection refused"):
        await firewall.source()
    assert not warnings(caplog)


@pytest.mark.virtual_time
async def test_bound_and_unbound_dial_attempts_share_one_timeout(
    firewall: Firewall, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(source_address, "HEAD_START_SECONDS", 0.001)
    monkeypatch.setattr(dial, "DIAL_SECONDS_MAX", 0.01)
    firewall.bound = firewall.unbound = [SILENT]
    with pytest.raises(RpcError, match="i/o timeout"):
        await firewall.source()
    await asyncio.sleep(0)
    assert firewall.waiting == 0
