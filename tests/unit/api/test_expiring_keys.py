"""Keys with a TTL over HTTP: a TTL is stored or refused, and the history never makes such a key permanent."""

import pytest

from pyconsul.state.fsm.commands import KVExpire
from pyconsul.state.history import key_history
from pyconsul.testing.config import agent_config
from tests.kit.memory import MemoryAgent

HOUR_MS = 3_600_000


def operation(verb, key="a", **fields):
    return {"KV": {"Verb": verb, "Key": key, **fields}}


def let_an_hour_pass(agent, *keys):
    agent.backend.consensus.apply(KVExpire(agent.store.key_clock.reading + HOUR_MS, list(keys)))


@pytest.mark.parametrize(
    ("target", "body", "message"),
    [
        *((f"/v1/expiring/a?{query}", 1, "such as 30s") for query in ("", "ttl", "ttl=0s", "ttl=-1s", "ttl=30")),
        ("/v1/expiring/a?ttl=87601h", 1, "up to 87600h"),
        ("/v1/expiring/a?ttl=1h&acquire=x", 1, "a lock or a TTL"),
        ("/v1/expiring/?ttl=1h", 1, "Missing key name"),
        ("/v1/kv/a?ttl=1h", 1, "/v1/expiring/KEY"),
        *(("/v1/txn", [operation("set", TTL=ttl)], "such as 30s") for ttl in ("", "0", "7d")),
        ("/v1/txn", [operation("set"), operation("get", TTL="1h")], "only the verbs set and cas"),
    ],
)
async def test_a_ttl_that_cannot_be_obeyed_is_refused_and_nothing_is_written(target, body, message):
    agent = MemoryAgent()
    assert message in await agent.ask("PUT", target, body, status=400)
    assert not len(agent.store.kv)


async def test_only_a_key_with_a_ttl_has_the_field_expires():
    agent = MemoryAgent()
    written = await agent.ask("PUT", "/v1/txn", [{}, operation("set", "a"), operation("set", "b", TTL="1h")])
    listed = await agent.ask("GET", "/v1/kv/?recurse")
    assert ["Expires" in each["KV"] for each in written["Results"]] == [False, True]
    assert ["Expires" in each for each in listed] == [False, True]


async def test_a_failed_transaction_leaves_the_deadlines_as_they_were():
    agent = MemoryAgent()
    await agent.ask("PUT", "/v1/expiring/a?ttl=1h", 1)
    changes = [operation("set", TTL="9h"), operation("set", "b", TTL="1s"), operation("delete-tree", "")]
    await agent.ask("PUT", "/v1/txn", [*changes, operation("get", "missing")], status=409)
    assert [each.key for each in agent.store.kv.due(2 * HOUR_MS, 10)] == [b"a"]


@pytest.mark.parametrize(("blocked", "statuses"), [("/v1/kv/closed/", [403, 200]), ("/v1/kv", [403, 403])])
async def test_what_is_blocked_of_the_keys_is_blocked_for_writes_with_a_ttl(blocked, statuses):
    agent = MemoryAgent(agent_config(http_config={"block_endpoints": [blocked]}))
    replies = [await agent.fetch("PUT", f"/v1/expiring/{key}?ttl=1h", 1) for key in ("closed/a", "open/a")]
    assert [each.status for each in replies] == statuses


@pytest.mark.parametrize("has_expired", [False, True])
async def test_an_undo_brings_back_the_permanent_value_that_a_ttl_has_replaced(has_expired):
    agent = MemoryAgent()
    await agent.ask("PUT", "/v1/kv/level", b"info")
    await agent.ask("PUT", "/v1/expiring/level?ttl=1h", b"debug")
    if has_expired:
        let_an_hour_pass(agent, b"level")
    await agent.ask("PUT", "/v1/undo/level")
    entry = agent.store.kv.get(b"level")
    assert (entry.value, entry.expiry) == (b"info", None)


async def test_the_history_names_an_expiry_and_keeps_no_value_for_an_undo():
    agent = MemoryAgent()
    await agent.ask("PUT", "/v1/expiring/a?ttl=1h", b"temporary")
    let_an_hour_pass(agent, b"a")
    expired, _ = (await agent.ask("GET", "/v1/history/a"))["Changes"]
    assert (expired["Way"], expired["Before"]["Value"], expired["After"]) == ("expiry", None, None)
    undone = await agent.ask("PUT", "/v1/undo/a")
    assert (undone["Changes"], undone["Left"]) == (
        [],
        [{"Key": "a", "Why": "it had a TTL, and such values are not kept"}],
    )
    assert (await agent.ask("GET", "/v1/history/?recurse&latest&deleted"))["Changes"] == []


async def test_an_undo_does_not_take_an_old_deletion_for_the_last_change_of_a_key_with_a_ttl(monkeypatch):
    monkeypatch.setattr(key_history, "OPEN_MAX", 4)
    agent = MemoryAgent()
    await agent.ask("PUT", "/v1/kv/flag", b"on")
    await agent.ask("DELETE", "/v1/kv/flag")
    for key in ("flag", *(f"cache/{number}" for number in range(10))):
        await agent.ask("PUT", f"/v1/expiring/{key}?ttl=1h", b"on")
    assert "created with a TTL" in await agent.ask("PUT", "/v1/undo/flag", status=404)
    assert (await agent.ask("GET", "/v1/history/flag"))["Changes"][0]["After"] is None
