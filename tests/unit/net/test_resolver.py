"""Names that get no answer delay no other name."""

import asyncio
import socket
import threading
from collections import Counter

import pytest

from pyconsul.net import resolver
from pyconsul.net.resolver import look_up, try_addresses
from tests.support.paths import ROOT

LOOPBACK = [(socket.AF_INET, ("127.0.0.1", 80))]
DEADLINE_S = 60


class System:
    """A resolver that is silent about names that begin with ``slow``, until ``answer`` is set, and then fails."""

    def __init__(self):
        self.answer = threading.Event()
        self.asked = Counter()
        self.addresses = [(socket.AF_INET, ("127.0.0.1", 0))]

    def getaddrinfo(self, name, *_, **__):
        self.asked[name] += 1
        if name.startswith(b"slow"):
            self.answer.wait()
        if name.startswith(b"slow") or not self.addresses:
            raise socket.gaierror(socket.EAI_AGAIN, "Temporary failure in name resolution")
        return [(family, 0, 0, "", address) for family, address in self.addresses]


@pytest.fixture
def system(monkeypatch):
    made = System()
    monkeypatch.setattr(socket, "getaddrinfo", made.getaddrinfo)
    monkeypatch.setattr(resolver, "_remembered", {})
    yield made
    made.answer.set()
    for thread in threading.enumerate():
        if thread.name == "lookup":
            thread.join(DEADLINE_S)


async def give_up_on(names):
    """As checks do at their timeout."""
    tasks = [asyncio.create_task(look_up(name, 80)) for name in names]
    await asyncio.sleep(0)
    for task in tasks:
        task.cancel()
    await asyncio.wait(tasks)


async def test_lookup_succeeds_while_hundreds_of_other_lookups_hang(system):
    await give_up_on(f"slow{number}" for number in range(200))
    async with asyncio.timeout(DEADLINE_S):
        assert await look_up("localhost", 80) == LOOPBACK


async def test_concurrent_lookups_of_a_name_share_one_query_and_its_failure(system):
    await give_up_on(["slow"] * 20)
    waiting = [asyncio.create_task(look_up("slow", port)) for port in (80, 81)]
    await asyncio.sleep(0)
    system.answer.set()
    assert [type(each) for each in await asyncio.gather(*waiting, return_exceptions=True)] == [socket.gaierror] * 2
    assert system.asked == {b"slow": 1}


async def test_a_repeated_lookup_returns_the_current_address_instead_of_a_cached_one(system):
    assert await look_up("web", 80) == LOOPBACK
    system.addresses = [(socket.AF_INET, ("127.0.0.2", 0))]
    assert await look_up("web", 81) == [(socket.AF_INET, ("127.0.0.2", 81))]


async def test_at_the_concurrent_lookup_limit_only_names_that_last_succeeded_resolve(
    system, monkeypatch, reached_limits
):
    monkeypatch.setattr(resolver, "LOOKUPS_MAX", 3)
    for name in ("localhost", "gone"):
        await look_up(name, 80)
    system.addresses = []
    with pytest.raises(socket.gaierror):
        await look_up("gone", 80)
    await give_up_on(["slow1", "slow2", "slow3"])
    assert await look_up("localhost", 80) == LOOPBACK
    for name in ("gone", "new"):
        with pytest.raises(OSError, match="3 other names wait for the DNS server"):
            await look_up(name, 80)
    assert [each["limit"] for each in reached_limits()] == ["name_lookups"]


async def test_the_addresses_of_a_name_are_tried_in_turn_with_their_zone(system):
    system.addresses = [(socket.AF_INET6, ("fe80::1", 0, 0, 2)), (socket.AF_INET, ("127.0.0.1", 0))]
    tried = []

    async def connect(address):
        tried.append(address)
        if ":" in address:
            raise ConnectionRefusedError
        return "connected"

    assert await try_addresses("web", connect) == "connected"
    assert tried == ["fe80::1%2", "127.0.0.1"]


def test_no_module_calls_the_event_loops_getaddrinfo():
    package = ROOT / "pyconsul"
    users = [
        path.name
        for path in package.rglob("*.py")
        if ").getaddrinfo(" in (text := path.read_text()) or "loop.getaddrinfo(" in text
    ]
    assert not users, f"resolve names with look_up of pyconsul/net/resolver.py in {users}"
