"""The endpoints that only the web page asks: sessions with what they hold, and the damages of Docker's networks."""

import asyncio
from random import Random

import pytest

from tests.kit.memory import MemoryAgent


@pytest.fixture
async def agent() -> MemoryAgent:
    return MemoryAgent()


async def test_sessions_are_listed_with_their_keys_and_remaining_ttl(agent: MemoryAgent) -> None:
    with_ttl = (await agent.ask("PUT", "/v1/session/create", b'{"TTL":"30s"}'))["ID"]
    without = (await agent.ask("PUT", "/v1/session/create", b'{"Name":"no end"}'))["ID"]
    assert await agent.ask("PUT", f"/v1/kv/b?acquire={with_ttl}", b"1") is True
    assert await agent.ask("PUT", f"/v1/kv/a?acquire={with_ttl}", b"1") is True
    found = {each["ID"]: each for each in await agent.ask("GET", "/v1/internal/ui/sessions?stale")}
    assert found[with_ttl]["HeldKeys"] == ["a", "b"]
    assert 55_000 < found[with_ttl]["ExpiresInMs"] <= 60_000
    assert (found[without]["HeldKeys"], found[without]["ExpiresInMs"]) == ([], None)
    plain = await agent.ask("GET", "/v1/session/list")
    assert {each["ID"] for each in plain} == set(found)


async def test_broken_docker_networks_are_listed_with_repairs_unless_their_keys_are_changing(
    agent: MemoryAgent,
) -> None:
    assert await agent.ask("GET", "/v1/internal/ui/docker-damages") == []
    for prefix in ("", "far/"):
        key = f"{prefix}docker/network/v1.0/network/1/"
        assert await agent.ask("PUT", f"/v1/kv/{key}?flags=7", b'{"name":"old","inDelete":true}') is True
        target = f"/v1/internal/ui/docker-damages?prefix={prefix}docker/&wait=1ms"
        [damage] = await agent.ask("GET", target)
        assert (damage["What"], damage["Network"]) == ("Network old was removed only halfway", "1")
        [change] = damage["Changes"]
        assert (change["Key"], change["Flags"], change["After"]) == (key, 7, None)
    asked = asyncio.create_task(agent.ask("GET", target.replace("1ms", "50ms")))
    random = Random(1)
    while not asked.done():
        await agent.ask("PUT", f"/v1/kv/{key}", b'{"name":"%d","inDelete":true}' % random.getrandbits(60))
    assert await asked == []
