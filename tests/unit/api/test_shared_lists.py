"""Blocking queries for sessions, intentions and config entries share a result among tokens with the same policies."""

import asyncio
from typing import Any

import pytest

from tests.kit.memory import MemoryAgent, reply_of
from tests.unit.api.guarded_agent import SomeTokens

NEW_SESSION = ("/v1/session/create", {"Node": "n", "Checks": []})
NEW_INTENTION = (
    "/v1/config",
    {"Kind": "service-intentions", "Name": "db", "Sources": [{"Name": "web", "Action": "allow"}]},
)


@pytest.mark.parametrize(
    ("target", "write"),
    [
        ("/v1/session/list", NEW_SESSION),
        ("/v1/session/node/n", NEW_SESSION),
        ("/v1/connect/intentions", NEW_INTENTION),
        ("/v1/config/service-intentions", NEW_INTENTION),
    ],
)
async def test_a_change_is_evaluated_once_for_each_set_of_policies(target: str, write: tuple[str, Any]) -> None:
    server = MemoryAgent()
    await server.ask("PUT", "/v1/catalog/register", {"Node": "n", "Address": "10.0.0.1"})
    server.api.resolver = SomeTokens(
        reader='session "n" { policy = "read" } service "db" { policy = "read" }',
        stranger='session "other" { policy = "read" } service "other" { policy = "read" }',
    )
    blocking = f"{target}?index={server.store.applied_index}"
    waiting = [reply_of(server.begin("GET", blocking, token=token)) for token in ["reader", "stranger"] * 5]
    await server.ask("PUT", *write, token="managing")
    assert [len(reply.json()) for reply in await asyncio.gather(*waiting)] == [1, 0] * 5
    assert server.api.evaluated.total == 2
