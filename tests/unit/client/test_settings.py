"""``client.settings`` gives the last object that its parser has accepted, and shows no value in any message."""

from __future__ import annotations

import asyncio
import traceback

import pydantic
import pytest

import pyconsul
from pyconsul.client.txn import put
from tests.kit.memory import MemoryAgent
from tests.unit.client.memory_transport import MemoryTransport

pytestmark = [
    pytest.mark.virtual_time,
    pytest.mark.parametrize("has_streams", [True, False], ids=["stream", "queries"]),
]
SECRET = "hunter" + "2"


class Database(pydantic.BaseModel):
    port: int


class App(pydantic.BaseModel):
    db: Database


@pytest.fixture
async def client(has_streams):
    return MemoryTransport(MemoryAgent(), has_streams=has_streams).client


async def test_keys_are_nested_and_only_json_lists_empty_objects_and_null_are_decoded(client):
    values = {"a/b": "1.10", "list": '["x", 1]', "none": "null", "address": "[::1]:80", "icon": b"\xff", "folder/": ""}
    await client.transaction([put("apple", "x"), *(put(f"app/{key}", value) for key, value in values.items())])
    async with client.settings("app", dict) as settings:
        assert settings.value == {
            "a": {"b": "1.10"},
            "list": ["x", 1],
            "none": None,
            "address": "[::1]:80",
            "icon": b"\xff",
        }


async def test_a_string_that_holds_a_json_object_stays_a_string(client):
    await client.transaction([put("app/credentials", '{"a": 1}'), put("app/empty", "{}")])
    async with client.settings("app", dict) as settings:
        assert settings.value == {"credentials": '{"a": 1}', "empty": {}}


async def test_a_folder_that_is_emptied_later_causes_a_warning(client, caplog):
    await client.kv.put("app/a", "1")
    async with client.settings("app", dict):
        await client.kv.delete("app/a")
        await asyncio.sleep(1)
    assert caplog.text.count("no settings below app/") == 1


async def test_a_bad_value_keeps_the_last_good_one_even_if_nobody_has_read_that(client, caplog):
    await client.kv.put("app/db/port", "1")
    async with client.settings("app/", App.model_validate) as settings:
        for key, value in (("app/db/port", "2"), ("app/db/port", SECRET), ("app/db", SECRET)):
            await client.kv.put(key, value)
            await asyncio.sleep(1)
        assert settings.value.db.port == 2
        assert "db/port (int_parsing)" in caplog.text and "'app/db' is both a key and a folder" in caplog.text
        await client.kv.delete("app/db")
        await client.kv.put("app/db/port", "3")
        await asyncio.sleep(1)
        assert (await anext(settings.watch())).db.port == 3
    assert "valid again" in caplog.text and SECRET not in caplog.text


@pytest.mark.parametrize("parse", [App.model_validate, lambda tree: int(tree["db"]["port"])])
async def test_bad_settings_at_the_start_raise_an_error_whose_traceback_has_no_value(client, parse):
    await client.kv.put("app/db/port", SECRET)
    with pytest.raises(pyconsul.InvalidSettings, match=r"db/port|test_settings\.py, line") as raised:
        await client.settings("app", parse).__aenter__()
    assert SECRET not in "".join(traceback.format_exception(raised.value)) and SECRET in str(raised.value.reason)


async def test_an_empty_folder_is_parsed_too_with_a_warning(client, caplog):
    async with client.settings("app", lambda tree: tree.get("a")) as settings:
        assert settings.value is None and "no settings below app/" in caplog.text
    with pytest.raises(pyconsul.InvalidSettings):
        await client.settings("app", App.model_validate).__aenter__()


async def test_a_prefix_that_an_unset_variable_may_have_shaped_is_refused(client):
    for prefix in ("", "/", "/app", "a//b"):
        with pytest.raises(ValueError, match="unset"):
            client.settings(prefix, dict)


@pytest.mark.access_control
async def test_hidden_keys_are_an_error_unless_they_are_allowed_also_after_a_change_of_the_policy(has_streams):
    agent = MemoryAgent()
    await agent.with_acls()
    reads = 'key_prefix "app/" { policy = "write" }'
    token = await agent.create_token(reads, "p")
    client = MemoryTransport(agent, token["SecretID"], has_streams).client
    await client.transaction([put("app/a", "1"), put("app/b", "2")])

    async def set_rules(rules):
        await agent.ask("PUT", f"/v1/acl/policy/{token['Policies'][0]['ID']}", {"Name": "p", "Rules": rules})
        await asyncio.sleep(30)

    async with client.settings("app", dict) as settings:
        await set_rules(reads + ' key "app/b" { policy = "deny" }')
        with pytest.raises(pyconsul.PermissionDenied, match="allow_partial"):
            await settings.wait(0)
        with pytest.raises(pyconsul.PermissionDenied):
            await client.settings("app", dict).__aenter__()
        async with client.settings("app", dict, allow_partial=True) as partial:
            assert partial.value == {"a": "1"}
        await set_rules(reads)
        assert settings.value == {"a": "1", "b": "2"}
