"""The endpoints that only the web page asks: sessions with what they hold, and the damages of Docker's networks."""

from __future__ import annotations

import asyncio
import json
import random
from typing import Any

import pytest

from pyconsul.api.app import App
from pyconsul.api.context import Api
from pyconsul.local.events import EventBuffer
from pyconsul.net.http.request import Request
from pyconsul.system.clock import SystemClock
from pyconsul.testing.config import agent_config
from pyconsul.testing.local_backend import LocalBackend


async def ask(app: App, method: str, target: str, body: bytes = b"") -> Any:
    answer: Any = app.handle(Request(method.encode(), target.encode(), {}, body, len(body)))
    if hasattr(answer, "__await__"):
        answer = await answer
    if hasattr(answer, "then"):
        got: list[Any] = []
        answer.then(got.append)
        while not got:
            await asyncio.sleep(0)
        answer = got[0]
    return json.loads(answer.body)


@pytest.fixture
async def app() -> App:
    return App(Api(LocalBackend(), agent_config(), EventBuffer(), SystemClock(), random.Random(1)))


async def test_each_session_with_its_keys_and_the_time_it_has_left(app: App) -> None:
    with_ttl = (await ask(app, "PUT", "/v1/session/create", b'{"TTL":"30s"}'))["ID"]
    without = (await ask(app, "PUT", "/v1/session/create", b'{"Name":"no end"}'))["ID"]
    assert await ask(app, "PUT", f"/v1/kv/b?acquire={with_ttl}", b"1") is True
    assert await ask(app, "PUT", f"/v1/kv/a?acquire={with_ttl}", b"1") is True
    found = {each["ID"]: each for each in await ask(app, "GET", "/v1/internal/ui/sessions?stale")}
    assert found[with_ttl]["HeldKeys"] == ["a", "b"]
    assert 55_000 < found[with_ttl]["ExpiresInMs"] <= 60_000
    assert (found[without]["HeldKeys"], found[without]["ExpiresInMs"]) == ([], None)
    plain = await ask(app, "GET", "/v1/session/list")
    assert {each["ID"] for each in plain} == set(found)


async def test_damages_with_their_cures_and_none_while_keys_change(app: App) -> None:
    assert await ask(app, "GET", "/v1/internal/ui/docker-damages") == []
    for prefix in ("", "far/"):
        key = f"{prefix}docker/network/v1.0/network/1/"
        assert await ask(app, "PUT", f"/v1/kv/{key}?flags=7", b'{"name":"old","inDelete":true}') is True
        target = f"/v1/internal/ui/docker-damages?prefix={prefix}docker/&wait=1ms"
        [damage] = await ask(app, "GET", target)
        assert (damage["What"], damage["Network"]) == ("Network old was removed only halfway", "1")
        [change] = damage["Changes"]
        assert (change["Key"], change["Flags"], change["After"]) == (key, 7, None)
    asked = asyncio.create_task(ask(app, "GET", target.replace("1ms", "50ms")))
    while not asked.done():
        await ask(app, "PUT", f"/v1/kv/{key}", b'{"name":"%d","inDelete":true}' % random.getrandbits(60))
    assert await asked == []
