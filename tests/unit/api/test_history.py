"""The history of keys over HTTP."""

import asyncio
import json
import logging
from base64 import b64encode
from typing import Any

import pytest

from pyconsul.api import history_queue
from pyconsul.errors import CallerError
from pyconsul.model.catalog import Node
from pyconsul.model.lock_flags import LOCK_FLAGS, SEMAPHORE_FLAGS
from pyconsul.state.fsm.commands import HistoryExclude, Register, SessionDestroy
from pyconsul.testing.config import agent_config
from tests.kit.memory import MemoryAgent, headers_of
from tests.unit.api.guarded_agent import guarded_agent

pytestmark = pytest.mark.storage


def value(text: str, flags: int = 0) -> dict[str, Any]:
    return {"Value": b64encode(text.encode()).decode(), "Size": len(text), "Flags": flags}


async def edited() -> MemoryAgent:
    agent = MemoryAgent()
    for target, text in (("app/dsn", "old"), ("app/dsn?flags=7", "new"), ("app/sub/x", "1"), ("other", "1")):
        assert (await agent.respond("PUT", f"/v1/kv/{target}", text.encode())).body == b"true"
    return agent


async def test_the_history_lists_the_changes_of_a_key() -> None:
    agent = await edited()
    await agent.ask("DELETE", "/v1/kv/app/dsn")
    found = await agent.ask("GET", "/v1/history/app/dsn")
    deleted, changed, created = found["Changes"]
    assert found["Next"] == "" and found["Since"]["Index"] == 0
    assert (deleted["Before"], deleted["After"]) == (value("new", 7), None)
    assert (changed["Before"], changed["After"]) == (value("old"), value("new", 7))
    assert (created["Before"], created["After"]) == (None, value("old"))
    assert changed["Way"] == "kv" and changed["Count"] == 1 and changed["First"]["Index"] == changed["Index"]
    facts = await agent.ask("GET", "/v1/history/app/dsn?facts")
    assert facts["Changes"][0]["Before"] == {"Value": None, "Size": 3, "Flags": 7}


async def test_latest_lists_only_the_newest_change_of_each_key_in_a_folder() -> None:
    agent = await edited()
    await agent.ask("DELETE", "/v1/kv/app/dsn")
    await agent.ask("PUT", "/v1/kv/app/made", 1)
    found = await agent.ask("GET", "/v1/history/app/?recurse&latest&separator=/")
    assert [(each["Key"], each["After"] is None) for each in found["Changes"]] == [
        ("app/made", False),
        ("app/dsn", True),
    ]


async def test_the_deleted_filter_applies_before_the_limit() -> None:
    agent = await edited()
    await agent.ask("DELETE", "/v1/kv/app/?recurse")
    await agent.ask("PUT", "/v1/kv/app/dsn", 1)
    found = await agent.ask("GET", "/v1/history/app/?recurse&latest&deleted&limit=1")
    assert [each["Key"] for each in found["Changes"]] == ["app/sub/x"]


async def test_paging_through_the_key_history_with_the_before_cursor_returns_each_change_once() -> None:
    agent = await edited()
    whole = (await agent.ask("GET", "/v1/history/?recurse"))["Changes"]
    found, following = [], ""
    for _ in whole:
        part = await agent.ask("GET", f"/v1/history/?recurse&limit=1&before={following}")
        found += part["Changes"]
        following = part["Next"]
    assert found == whole and following == ""
    assert (await agent.ask("GET", "/v1/history/?recurse&limit=0"))["Changes"] == whole
    older = await agent.ask("GET", f"/v1/history/?recurse&before={whole[1]['Index']}")
    assert older["Changes"] == whole[2:]


async def test_a_former_value_of_a_key_can_be_read() -> None:
    agent = await edited()
    changes = (await agent.ask("GET", "/v1/history/app/dsn"))["Changes"]
    first = changes[-1]["Index"]
    assert await agent.ask("GET", f"/v1/history/app/dsn?at={first}&raw") == "old"
    [entry] = await agent.ask("GET", f"/v1/history/app/dsn?at={first}")
    assert (entry["Value"], entry["ModifyIndex"]) == (value("old")["Value"], first)
    assert await agent.ask("GET", f"/v1/history/app/dsn?at={first - 1}", status=404) == ""
    assert await agent.ask("GET", "/v1/history/app/dsn?at=0s&raw") == "new"
    assert [each["Key"] for each in await agent.ask("GET", "/v1/history/app/?at=0s&recurse")] == [
        "app/dsn",
        "app/sub/x",
    ]
    assert "begins at index" in await agent.ask("GET", "/v1/history/app/dsn?at=3d", status=404)
    assert '"soon" is no moment' in await agent.ask("GET", "/v1/history/app/dsn?at=soon", status=400)


async def test_a_point_in_time_list_omits_a_key_that_changed_too_often_and_warns() -> None:
    agent = await edited()
    for number in range(30):
        await agent.ask("PUT", "/v1/kv/app/heartbeat", number)
    index = (await agent.ask("GET", "/v1/history/app/heartbeat"))["Changes"][1]["Index"] - 1
    answer = await agent.respond("GET", f"/v1/history/app/?recurse&at={index}")
    assert b"heartbeat" not in answer.body and b"app/dsn" in answer.body
    assert headers_of(answer)["X-Pyconsul-Warnings"].startswith('["\\"app/heartbeat\\": it changed too often')
    said = await agent.ask("GET", f"/v1/history/app/heartbeat?at={index}", status=404)
    assert "it changed too often at that time" in said


async def test_undo_restores_a_deleted_folder() -> None:
    agent = await edited()
    before = await agent.ask("GET", "/v1/kv/app/?recurse")
    await agent.ask("DELETE", "/v1/kv/app/?recurse")
    look = await agent.ask("GET", "/v1/undo/app/?recurse")
    assert [(each["Key"], each["Before"]) for each in look["Changes"]] == [("app/dsn", None), ("app/sub/x", None)]
    assert look["Left"] == []
    assert await agent.ask("GET", "/v1/kv/app/?recurse", status=404) == ""  # so far nothing was done
    assert await agent.ask("PUT", f"/v1/undo/app/?recurse&to={look['To']}&cas={look['Index']}") == look
    after = await agent.ask("GET", "/v1/kv/app/?recurse")
    assert [(each["Key"], each["Value"], each["Flags"]) for each in after] == [
        (each["Key"], each["Value"], each["Flags"]) for each in before
    ]
    [last, *_] = (await agent.ask("GET", "/v1/history/app/dsn"))["Changes"]
    assert last["Way"] == "undo"


async def test_undo_refuses_to_overwrite_a_newer_change() -> None:
    agent = await edited()
    look = await agent.ask("GET", "/v1/undo/app/dsn")
    await agent.ask("PUT", "/v1/kv/app/dsn", 3)
    said = await agent.ask("PUT", f"/v1/undo/app/dsn?to={look['To']}&cas={look['Index']}", status=409)
    assert '"app/dsn" was changed since you looked' in said
    assert await agent.ask("GET", "/v1/kv/app/dsn?raw") == "3"


async def test_the_history_of_a_key_or_a_prefix_can_be_deleted() -> None:
    agent = await edited()
    assert await agent.ask("DELETE", "/v1/history/app/dsn") is True
    assert [each["Key"] for each in (await agent.ask("GET", "/v1/history/?recurse"))["Changes"]] == [
        "other",
        "app/sub/x",
    ]
    assert await agent.ask("GET", "/v1/kv/app/dsn?raw") == "new"
    assert await agent.ask("DELETE", "/v1/history/?recurse") is True
    assert (await agent.ask("GET", "/v1/history/?recurse"))["Changes"] == []


async def test_a_disabled_history_gives_404_and_names_its_setting() -> None:
    agent = MemoryAgent()
    agent.backend.consensus.store.history.clear()
    for target in ("/v1/history/a", "/v1/undo/a"):
        assert "key_history.enabled" in await agent.ask("GET", target, status=404)


async def test_deleting_history_while_it_is_disabled_writes_no_log_entry() -> None:
    """An older version could not read that, and so could not be put back."""
    agent = MemoryAgent()
    store = agent.backend.consensus.store
    store.history.clear()
    before = store.applied_index
    assert "key_history.enabled" in await agent.ask("DELETE", "/v1/history/a", status=404)
    assert store.applied_index == before


@pytest.mark.parametrize("target", ["/v1/history/?recurse", "/v1/history/?recurse&latest", "/v1/undo/?recurse&to=0"])
async def test_history_and_undo_omit_keys_that_the_token_may_not_read(target: str) -> None:
    agent, _, _ = await guarded_agent(some='key "docker/b" { policy = "read" }')
    await agent.ask("PUT", "/v1/kv/docker/b", 1, token="managing")
    found = await agent.ask("GET", target, token="some")
    assert [each["Key"] for each in found["Changes"]] == ["docker/b"]
    assert {"docker/a", "docker/b"} <= {
        each["Key"] for each in (await agent.ask("GET", target, token="managing"))["Changes"]
    }


async def test_listing_the_history_needs_the_list_permission() -> None:
    agent, _, _ = await guarded_agent(reads='key_prefix "docker/" { policy = "read" }')
    agent.api.config = agent_config(acl={"enable_key_list_policy": True})
    for target in ("/v1/history/docker/?recurse", "/v1/history/docker/?recurse&at=0s", "/v1/undo/docker/?recurse&to=0"):
        assert "lacks permission 'key:list'" in await agent.ask("GET", target, token="reads", status=403)
    assert (await agent.ask("GET", "/v1/history/docker/a", token="reads"))["Changes"]


async def test_erase_deletes_keys_together_with_their_history(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO)
    agent = await edited()
    assert await agent.ask("DELETE", "/v1/erase/app/dsn?cas=1") is False
    assert len((await agent.ask("GET", "/v1/history/app/dsn"))["Changes"]) == 2 and not caplog.records
    for target, left in (("app/dsn", ["other", "app/sub/x"]), ("app/?recurse", ["other"])):
        assert await agent.ask("DELETE", f"/v1/erase/{target}") is True
        assert [each["Key"] for each in (await agent.ask("GET", "/v1/history/?recurse"))["Changes"]] == left
        assert await agent.ask("GET", "/v1/kv/?keys") == sorted(left)
    assert await agent.ask("DELETE", "/v1/erase/", status=400) == "Missing key name"
    agent.backend.consensus.store.history.clear()
    assert await agent.ask("DELETE", "/v1/erase/other") is True
    assert await agent.ask("GET", "/v1/kv/?keys") == []
    assert caplog.messages == ["former values of keys are forgotten"] * 2


async def test_deleting_history_logs_the_key_and_the_accessor_id(caplog: pytest.LogCaptureFixture) -> None:
    agent, tokens, _ = await guarded_agent()
    caplog.set_level(logging.INFO)
    await agent.ask("DELETE", "/v1/history/docker/?recurse", token="managing")
    [record] = caplog.records
    said = dict(record.pairs)
    assert (said["key"], said["recurse"]) == ("docker/", True)
    assert said["accessorID"] == tokens.resolve("managing").accessor_id


async def test_reading_history_needs_key_write_when_require_write_is_set() -> None:
    reads = 'key_prefix "" { policy = "read" }'
    agent, _, _ = await guarded_agent(reads=reads, some=reads + '\nkey "docker/b" { policy = "write" }')
    await agent.ask("PUT", "/v1/kv/docker/b", 1, token="managing")
    agent.api.config = agent_config(key_history={"require_write": True})
    for target in ("history/docker/a", "history/docker/a?at=0s", "undo/docker/a", "history/docker/a?recurse"):
        for token in ("reads", "some"):
            assert "lacks permission 'key:write'" in await agent.ask("GET", f"/v1/{target}", token=token, status=403)
    for target in ("history/?recurse", "history/?recurse&latest", "undo/?recurse&to=0", "history/docker/b"):
        found = await agent.ask("GET", f"/v1/{target}", token="some")
        assert [each["Key"] for each in found["Changes"]] == ["docker/b"]
    assert [each["Key"] for each in await agent.ask("GET", "/v1/history/?recurse&at=0s", token="some")] == ["docker/b"]


async def test_history_and_undo_responses_report_excluded_prefixes() -> None:
    agent = await edited()
    index = agent.backend.consensus.store.applied_index
    await agent.backend.consensus.write(HistoryExclude([b"app/sub/"], 0))
    await agent.ask("DELETE", "/v1/kv/app/sub/x")
    for target in ("app/?recurse", "app/sub/x", f"app/sub/?recurse&at={index}"):
        assert (
            "key_history.exclude_prefixes"
            in headers_of(await agent.respond("GET", f"/v1/history/{target}"))["X-Pyconsul-Warnings"]
        )
    assert "X-Pyconsul-Warnings" not in headers_of(await agent.respond("GET", "/v1/history/other"))
    for target in (f"history/app/sub/x?at={index}", "undo/app/sub/x"):
        assert "not recorded" in await agent.ask("GET", f"/v1/{target}", status=404)
    plan = await agent.ask("PUT", f"/v1/undo/app/?recurse&to={index}")
    assert (plan["Changes"], [each["Key"] for each in plan["Left"]]) == ([], ["app/sub/"])


async def test_the_warnings_header_lists_19_omitted_keys_and_counts_the_rest() -> None:
    agent = MemoryAgent()
    for body in (b"x" * 70_000, b""):
        index = agent.backend.consensus.store.applied_index
        for number in range(25):
            await agent.respond("PUT", f"/v1/kv/certs/{number}", body)
    response = await agent.respond("GET", f"/v1/history/certs/?recurse&at={index}")
    warnings = headers_of(response)["X-Pyconsul-Warnings"]
    assert response.status == 404 and warnings.count("too large") == 19 and "and 6 more" in warnings


async def test_history_searches_take_turns_between_clients_and_too_many_from_one_client_get_429(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(history_queue, "WAITING_MAX", 3)
    queue, served = history_queue.HistoryQueue(), []

    async def search(client: str) -> None:
        async with queue.turn(client):
            served.append(client)
            await asyncio.sleep(0)

    *_, refused, _ = await asyncio.gather(*map(search, "aaaab"), return_exceptions=True)
    assert served == list("abaa") and isinstance(refused, CallerError) and refused.status == 429
    await search("a")


async def test_long_history_and_undo_responses_are_streamed_with_all_changes() -> None:
    agent = MemoryAgent()
    for text in (b"a", b"b"):
        for number in range(40):
            await agent.respond("PUT", f"/v1/kv/app/{number:02}", text * 60_000)
    index = (await agent.ask("GET", "/v1/history/app/00"))["Changes"][0]["Index"] - 1
    for method, target in (("GET", "history/?recurse&latest"), ("PUT", f"undo/?recurse&to={index}")):
        response = await agent.respond(method, f"/v1/{target}")
        changes = json.loads(b"".join([piece async for piece in response.pieces]))["Changes"]
        assert sorted(each["Key"] for each in changes) == [f"app/{number:02}" for number in range(40)]
        assert all(len(each[side]["Value"]) == 80_000 for each in changes for side in ("Before", "After"))


async def test_an_undo_of_a_busy_key_reverts_one_write_and_can_be_undone() -> None:
    agent = MemoryAgent()
    for number in range(1, 15):
        await agent.ask("PUT", "/v1/kv/app/release", number)
    for target, expected in (
        ("app/release", "13"),
        ("app/release", "14"),
        ("app/?recurse", "13"),
        ("app/?recurse", "14"),
    ):
        await agent.ask("PUT", f"/v1/undo/{target}")
        assert await agent.ask("GET", "/v1/kv/app/release?raw") == expected


async def test_a_write_in_the_middle_of_another_authors_series_is_credited_to_its_own_author() -> None:
    agent = MemoryAgent()
    for number, peer in enumerate([*["10.0.0.1"] * 12, "10.0.0.2", *["10.0.0.1"] * 3]):
        await agent.fetch("PUT", "/v1/kv/workers", number, peer=peer)
    found = (await agent.ask("GET", "/v1/history/workers?limit=4"))["Changes"]
    assert [(each["By"]["Address"][-1], each["Count"]) for each in found] == [("1", 1), ("1", 2), ("2", 1), ("1", 3)]


async def lock(agent: MemoryAgent, key: str) -> str:
    """Creates a key by locking it, and returns the ID of the session, whose end deletes the key."""
    agent.apply(Register(Node("", "n", "10.0.0.1", "dc1")))
    body = {"Node": "n", "NodeChecks": [], "Behavior": "delete", "LockDelay": "0s"}
    session = (await agent.ask("PUT", "/v1/session/create", body))["ID"]
    assert await agent.ask("PUT", f"/v1/kv/{key}?acquire={session}", b"held")
    return str(session)


async def test_a_key_that_a_lock_created_is_known_after_its_deletion_and_can_be_restored() -> None:
    agent = MemoryAgent()
    await lock(agent, "job/progress")
    index = agent.store.state_index
    await agent.ask("DELETE", "/v1/kv/job/?recurse")
    assert await agent.ask("GET", f"/v1/history/job/progress?raw&at={index}") == "held"
    await agent.ask("PUT", "/v1/undo/job/?recurse")
    assert await agent.ask("GET", "/v1/kv/job/progress?raw") == "held"


async def test_the_list_of_deleted_keys_leaves_out_ended_locks_before_it_applies_the_limit() -> None:
    agent = MemoryAgent()
    await lock(agent, "by-hand")
    await agent.ask("DELETE", "/v1/kv/by-hand")
    for key, flags in (("expired", 0), ("lock", LOCK_FLAGS), ("semaphore", SEMAPHORE_FLAGS)):
        await agent.ask("PUT", f"/v1/kv/{key}?flags={flags}", 1)
        await agent.ask("DELETE", f"/v1/kv/{key}")
    await agent.ask("PUT", f"/v1/session/destroy/{await lock(agent, 'destroyed')}")
    await agent.backend.consensus.write(SessionDestroy(await lock(agent, "expired")))
    await lock(agent, "node-gone")
    await agent.ask("PUT", "/v1/catalog/deregister", {"Node": "n"})
    found = (await agent.ask("GET", "/v1/history/?recurse&latest&deleted&limit=1"))["Changes"]
    assert [each["Key"] for each in found] == ["by-hand"]
    found = (await agent.ask("GET", "/v1/history/?recurse&latest"))["Changes"]
    assert [each["Key"] for each in found if each["Way"] == "session"] == ["node-gone", "expired", "destroyed"]
