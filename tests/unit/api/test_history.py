"""The history of keys over HTTP."""

from __future__ import annotations

import asyncio
import json
import logging
from base64 import b64encode
from typing import Any

import pytest

from pyconsul.api import history_queue
from pyconsul.errors import CallerError
from pyconsul.state.fsm.commands import HistoryExclude
from pyconsul.testing.config import agent_config
from pyconsul.testing.local_api import LocalApi
from tests.unit.api.test_permissions import guarded_site


def value(text: str, flags: int = 0) -> dict[str, Any]:
    return {"Value": b64encode(text.encode()).decode(), "Size": len(text), "Flags": flags}


async def edited() -> LocalApi:
    site = LocalApi()
    for target, text in (("app/dsn", "old"), ("app/dsn?flags=7", "new"), ("app/sub/x", "1"), ("other", "1")):
        assert (await site.respond("PUT", f"/v1/kv/{target}", text.encode())).body == b"true"
    return site


async def test_changes_of_a_key() -> None:
    site = await edited()
    await site.ask("DELETE", "/v1/kv/app/dsn")
    found = await site.ask("GET", "/v1/history/app/dsn")
    deleted, changed, created = found["Changes"]
    assert found["Next"] == "" and found["Since"]["Index"] == 0
    assert (deleted["Before"], deleted["After"]) == (value("new", 7), None)
    assert (changed["Before"], changed["After"]) == (value("old"), value("new", 7))
    assert (created["Before"], created["After"]) == (None, value("old"))
    assert changed["Way"] == "kv" and changed["Count"] == 1 and changed["First"]["Index"] == changed["Index"]
    facts = await site.ask("GET", "/v1/history/app/dsn?facts")
    assert facts["Changes"][0]["Before"] == {"Value": None, "Size": 3, "Flags": 7}


async def test_a_folder_shows_the_newest_change_of_each_key() -> None:
    site = await edited()
    await site.ask("DELETE", "/v1/kv/app/dsn")
    await site.ask("PUT", "/v1/kv/app/made", 1)
    found = await site.ask("GET", "/v1/history/app/?recurse&latest&separator=/")
    assert [(each["Key"], each["After"] is None) for each in found["Changes"]] == [
        ("app/made", False),
        ("app/dsn", True),
    ]


async def test_deleted_keys_are_found_behind_newer_changes() -> None:
    site = await edited()
    await site.ask("DELETE", "/v1/kv/app/?recurse")
    await site.ask("PUT", "/v1/kv/app/dsn", 1)
    found = await site.ask("GET", "/v1/history/app/?recurse&latest&deleted&limit=1")
    assert [each["Key"] for each in found["Changes"]] == ["app/sub/x"]


async def test_a_list_goes_on_where_it_ended() -> None:
    site = await edited()
    whole = (await site.ask("GET", "/v1/history/?recurse"))["Changes"]
    found, following = [], ""
    for _ in whole:
        part = await site.ask("GET", f"/v1/history/?recurse&limit=1&before={following}")
        found += part["Changes"]
        following = part["Next"]
    assert found == whole and following == ""
    assert (await site.ask("GET", "/v1/history/?recurse&limit=0"))["Changes"] == whole
    older = await site.ask("GET", f"/v1/history/?recurse&before={whole[1]['Index']}")
    assert older["Changes"] == whole[2:]


async def test_a_key_as_it_was() -> None:
    site = await edited()
    changes = (await site.ask("GET", "/v1/history/app/dsn"))["Changes"]
    first = changes[-1]["Index"]
    assert await site.ask("GET", f"/v1/history/app/dsn?at={first}&raw") == "old"
    [entry] = await site.ask("GET", f"/v1/history/app/dsn?at={first}")
    assert (entry["Value"], entry["ModifyIndex"]) == (value("old")["Value"], first)
    assert await site.ask("GET", f"/v1/history/app/dsn?at={first - 1}", status=404) == ""
    assert await site.ask("GET", "/v1/history/app/dsn?at=0s&raw") == "new"
    assert [each["Key"] for each in await site.ask("GET", "/v1/history/app/?at=0s&recurse")] == ["app/dsn", "app/sub/x"]
    assert "begins at index" in await site.ask("GET", "/v1/history/app/dsn?at=3d", status=404)
    assert '"soon" is no moment' in await site.ask("GET", "/v1/history/app/dsn?at=soon", status=400)


async def test_what_changed_without_rest_is_left_out_of_a_former_folder() -> None:
    site = await edited()
    for number in range(30):
        await site.ask("PUT", "/v1/kv/app/heartbeat", number)
    index = (await site.ask("GET", "/v1/history/app/heartbeat"))["Changes"][0]["Index"] - 1
    answer = await site.respond("GET", f"/v1/history/app/?recurse&at={index}")
    assert b"heartbeat" not in answer.body and b"app/dsn" in answer.body
    assert b'X-Pyconsul-Warnings: ["\\"app/heartbeat\\": it changed too often' in answer.head
    said = await site.ask("GET", f"/v1/history/app/heartbeat?at={index}", status=404)
    assert "it changed too often at that time" in said


async def test_a_folder_that_was_deleted_by_mistake() -> None:
    site = await edited()
    before = await site.ask("GET", "/v1/kv/app/?recurse")
    await site.ask("DELETE", "/v1/kv/app/?recurse")
    look = await site.ask("GET", "/v1/undo/app/?recurse")
    assert [(each["Key"], each["Before"]) for each in look["Changes"]] == [("app/dsn", None), ("app/sub/x", None)]
    assert look["Left"] == []
    assert await site.ask("GET", "/v1/kv/app/?recurse", status=404) == ""  # so far nothing was done
    assert await site.ask("PUT", f"/v1/undo/app/?recurse&to={look['To']}&cas={look['Index']}") == look
    after = await site.ask("GET", "/v1/kv/app/?recurse")
    assert [(each["Key"], each["Value"], each["Flags"]) for each in after] == [
        (each["Key"], each["Value"], each["Flags"]) for each in before
    ]
    [last, *_] = (await site.ask("GET", "/v1/history/app/dsn"))["Changes"]
    assert last["Way"] == "undo"


async def test_nobody_is_overruled() -> None:
    site = await edited()
    look = await site.ask("GET", "/v1/undo/app/dsn")
    await site.ask("PUT", "/v1/kv/app/dsn", 3)
    said = await site.ask("PUT", f"/v1/undo/app/dsn?to={look['To']}&cas={look['Index']}", status=409)
    assert '"app/dsn" was changed since you looked' in said
    assert await site.ask("GET", "/v1/kv/app/dsn?raw") == "3"


async def test_what_is_forgotten() -> None:
    site = await edited()
    assert await site.ask("DELETE", "/v1/history/app/dsn") is True
    assert [each["Key"] for each in (await site.ask("GET", "/v1/history/?recurse"))["Changes"]] == [
        "other",
        "app/sub/x",
    ]
    assert await site.ask("GET", "/v1/kv/app/dsn?raw") == "new"
    assert await site.ask("DELETE", "/v1/history/?recurse") is True
    assert (await site.ask("GET", "/v1/history/?recurse"))["Changes"] == []


async def test_without_a_history() -> None:
    site = LocalApi()
    site.backend.consensus.store.history.clear()
    for target in ("/v1/history/a", "/v1/undo/a"):
        assert "key_history.enabled" in await site.ask("GET", target, status=404)


async def test_nothing_is_written_to_forget_what_is_not_kept() -> None:
    """An older version could not read that, and so could not be put back."""
    site = LocalApi()
    store = site.backend.consensus.store
    store.history.clear()
    before = store.applied_index
    assert "key_history.enabled" in await site.ask("DELETE", "/v1/history/a", status=404)
    assert store.applied_index == before


@pytest.mark.parametrize("target", ["/v1/history/?recurse", "/v1/history/?recurse&latest", "/v1/undo/?recurse&to=0"])
async def test_nobody_sees_the_past_of_what_they_may_not_read(target: str) -> None:
    site, _, _ = await guarded_site(some='key "docker/b" { policy = "read" }')
    await site.ask("PUT", "/v1/kv/docker/b", 1, token="managing")
    found = await site.ask("GET", target, token="some")
    assert [each["Key"] for each in found["Changes"]] == ["docker/b"]
    assert {"docker/a", "docker/b"} <= {
        each["Key"] for each in (await site.ask("GET", target, token="managing"))["Changes"]
    }


async def test_who_may_not_list_keys_does_not_list_them_in_the_past() -> None:
    site, _, _ = await guarded_site(reads='key_prefix "docker/" { policy = "read" }')
    site.api.config = agent_config(acl={"enable_key_list_policy": True})
    for target in ("/v1/history/docker/?recurse", "/v1/history/docker/?recurse&at=0s", "/v1/undo/docker/?recurse&to=0"):
        assert "lacks permission 'key:list'" in await site.ask("GET", target, token="reads", status=403)
    assert (await site.ask("GET", "/v1/history/docker/a", token="reads"))["Changes"]


async def test_deleting_and_forgetting_in_one_request(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO)
    site = await edited()
    assert await site.ask("DELETE", "/v1/erase/app/dsn?cas=1") is False
    assert len((await site.ask("GET", "/v1/history/app/dsn"))["Changes"]) == 2 and not caplog.records
    for target, left in (("app/dsn", ["other", "app/sub/x"]), ("app/?recurse", ["other"])):
        assert await site.ask("DELETE", f"/v1/erase/{target}") is True
        assert [each["Key"] for each in (await site.ask("GET", "/v1/history/?recurse"))["Changes"]] == left
        assert await site.ask("GET", "/v1/kv/?keys") == sorted(left)
    assert await site.ask("DELETE", "/v1/erase/", status=400) == "Missing key name"
    site.backend.consensus.store.history.clear()
    assert await site.ask("DELETE", "/v1/erase/other") is True
    assert await site.ask("GET", "/v1/kv/?keys") == []
    assert caplog.messages == ["former values of keys are forgotten"] * 2


async def test_the_log_says_who_forgot_what(caplog: pytest.LogCaptureFixture) -> None:
    site, tokens, _ = await guarded_site()
    caplog.set_level(logging.INFO)
    await site.ask("DELETE", "/v1/history/docker/?recurse", token="managing")
    [record] = caplog.records
    said = dict(record.pairs)
    assert (said["key"], said["recurse"]) == ("docker/", True)
    assert said["accessorID"] == tokens.resolve("managing").accessor_id


async def test_former_values_can_need_write_permission() -> None:
    reads = 'key_prefix "" { policy = "read" }'
    site, _, _ = await guarded_site(reads=reads, some=reads + '\nkey "docker/b" { policy = "write" }')
    await site.ask("PUT", "/v1/kv/docker/b", 1, token="managing")
    site.api.config = agent_config(key_history={"require_write": True})
    for target in ("history/docker/a", "history/docker/a?at=0s", "undo/docker/a", "history/docker/a?recurse"):
        for token in ("reads", "some"):
            assert "lacks permission 'key:write'" in await site.ask("GET", f"/v1/{target}", token=token, status=403)
    for target in ("history/?recurse", "history/?recurse&latest", "undo/?recurse&to=0", "history/docker/b"):
        found = await site.ask("GET", f"/v1/{target}", token="some")
        assert [each["Key"] for each in found["Changes"]] == ["docker/b"]
    assert [each["Key"] for each in await site.ask("GET", "/v1/history/?recurse&at=0s", token="some")] == ["docker/b"]


async def test_responses_name_what_is_not_recorded() -> None:
    site = await edited()
    index = site.backend.consensus.store.applied_index
    await site.backend.consensus.write(HistoryExclude([b"app/sub/"], 0))
    await site.ask("DELETE", "/v1/kv/app/sub/x")
    for target in ("app/?recurse", "app/sub/x", f"app/sub/?recurse&at={index}"):
        assert b"key_history.exclude_prefixes" in (await site.respond("GET", f"/v1/history/{target}")).head
    assert b"Warnings" not in (await site.respond("GET", "/v1/history/other")).head
    for target in (f"history/app/sub/x?at={index}", "undo/app/sub/x"):
        assert "not recorded" in await site.ask("GET", f"/v1/{target}", status=404)
    plan = await site.ask("PUT", f"/v1/undo/app/?recurse&to={index}")
    assert (plan["Changes"], [each["Key"] for each in plan["Left"]]) == ([], ["app/sub/"])


async def test_the_header_counts_the_keys_that_it_cannot_name() -> None:
    site = LocalApi()
    for body in (b"x" * 70_000, b""):
        index = site.backend.consensus.store.applied_index
        for number in range(25):
            await site.respond("PUT", f"/v1/kv/certs/{number}", body)
    response = await site.respond("GET", f"/v1/history/certs/?recurse&at={index}")
    assert response.status == 404 and response.head.count(b"too large") == 19 and b"and 6 more" in response.head


async def test_a_client_with_many_searches_does_not_hold_up_another(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(history_queue, "WAITING_MAX", 3)
    queue, served = history_queue.HistoryQueue(), []

    async def search(client: str) -> None:
        async with queue.turn(client):
            served.append(client)
            await asyncio.sleep(0)

    *_, refused, _ = await asyncio.gather(*map(search, "aaaab"), return_exceptions=True)
    assert served == list("abaa") and isinstance(refused, CallerError) and refused.status == 429
    await search("a")


async def test_long_responses_are_streamed_whole() -> None:
    site = LocalApi()
    for text in (b"a", b"b"):
        for number in range(40):
            await site.respond("PUT", f"/v1/kv/app/{number:02}", text * 60_000)
    index = (await site.ask("GET", "/v1/history/app/00"))["Changes"][0]["Index"] - 1
    for method, target in (("GET", "history/?recurse&latest"), ("PUT", f"undo/?recurse&to={index}")):
        response = await site.respond(method, f"/v1/{target}")
        changes = json.loads(b"".join([piece async for piece in response.pieces]))["Changes"]
        assert sorted(each["Key"] for each in changes) == [f"app/{number:02}" for number in range(40)]
        assert all(len(each[side]["Value"]) == 80_000 for each in changes for side in ("Before", "After"))
