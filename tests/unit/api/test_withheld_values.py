"""With ACLs, a token gets only the former values that were replaced or deleted since it has had its permissions."""

import json
from base64 import b64encode
from collections.abc import Awaitable, Callable
from typing import Any, NamedTuple

import pytest

from pyconsul.state.fsm.commands import HistoryKeep
from pyconsul.state.history.pages import VALUE_MAX
from tests.kit.memory import MemoryAgent, Reply, headers_of

pytestmark = [pytest.mark.storage, pytest.mark.access_control]

WRITE = 'key_prefix "app/" { policy = "write" }'
REMEDY = 'use a token that could read the key then and is unchanged since, or one with acl = "write"'
PASSWORDS = (b"first-password", b"second-password")


class Site(NamedTuple):
    """A server at which a password was written, replaced and deleted while the token ``witness`` could read it."""

    agent: MemoryAgent
    witness: Any
    first: int
    """The index at which the first password was written."""


@pytest.fixture
async def site() -> Site:
    agent = await MemoryAgent().with_acls()
    witness = await agent.create_token(WRITE, "witness")
    first = await put(agent, "app/db", PASSWORDS[0])
    await put(agent, "app/db", PASSWORDS[1])
    await agent.ask("DELETE", "/v1/kv/app/db")
    return Site(agent, witness, first)


async def put(agent: MemoryAgent, key: str, value: bytes) -> int:
    await agent.ask("PUT", f"/v1/kv/{key}", value)
    return agent.store.state_index


def shows_password(reply: Reply) -> bool:
    return any(each in reply.body or b64encode(each) in reply.body for each in PASSWORDS)


def warnings_of(reply: Reply) -> list[str]:
    return list(json.loads(headers_of(reply).get("X-Pyconsul-Warnings", "[]")))


async def new_token(site: Site) -> str:
    return str((await site.agent.create_token(WRITE))["SecretID"])


async def edited_policy(site: Site) -> str:
    policy = site.witness["Policies"][0]
    await site.agent.ask("PUT", f"/v1/acl/policy/{policy['ID']}", {**policy, "Rules": f'{WRITE} operator = "read"'})
    return str(site.witness["SecretID"])


async def clone(site: Site) -> str:
    return str((await site.agent.ask("PUT", f"/v1/acl/token/{site.witness['AccessorID']}/clone", {}))["SecretID"])


async def anonymous_token(site: Site) -> str:
    anonymous = await site.agent.ask("GET", "/v1/acl/token/self", token="anonymous")
    await site.agent.ask("PUT", f"/v1/acl/token/{anonymous['AccessorID']}", {"Policies": [{"Name": "witness"}]})
    return ""


LISTS = [
    "history/app/db",
    "history/app/db?before={second}",
    "history/app/?recurse",
    "history/app/?recurse&latest",
    "history/app/?recurse&latest&deleted&stale",
]
MOMENTS = [
    "history/app/db?at={first}",
    "history/app/db?at={second}&raw",
    "history/app/?recurse&at={first}",
    "undo/app/db",
    "undo/app/?recurse&to={first}",
]


async def read(site: Site, path: str, token: str, is_forwarded: bool = False) -> Reply:
    send = site.agent.forward if is_forwarded else site.agent.fetch
    return await send("GET", "/v1/" + path.format(first=site.first, second=site.first + 1), token=token)


@pytest.mark.parametrize("is_forwarded", [False, True], ids=["server", "client agent"])
@pytest.mark.parametrize("later", [new_token, edited_policy, clone, anonymous_token])
async def test_no_read_gives_a_later_token_the_old_values_and_each_says_which_token_gets_them(
    site: Site, later: Callable[[Site], Awaitable[str]], is_forwarded: bool
) -> None:
    token = await later(site)
    for path in LISTS:
        reply = await read(site, path, token, is_forwarded)
        [warning] = warnings_of(reply)
        assert reply.status == 200 and not shows_password(reply) and b'"Withheld":true' in reply.body, path
        assert warning.startswith("former values are withheld: ") and warning.endswith(REMEDY)
    for path in MOMENTS:
        reply = await read(site, path, token, is_forwarded)
        assert reply.status == 403 and not shows_password(reply), path
        assert b'a former value of "app/db" is withheld' in reply.body and REMEDY.encode() in reply.body


async def test_a_token_of_that_time_and_a_later_one_with_acl_write_get_the_old_values(site: Site) -> None:
    administrator = await site.agent.create_token(f'{WRITE} acl = "write"')
    for token in (site.witness, administrator):
        for path in (*LISTS, *MOMENTS):
            reply = await read(site, path, token["SecretID"])
            assert shows_password(reply) and b"Withheld" not in reply.body and not warnings_of(reply), path


async def test_a_list_without_values_marks_the_withheld_ones_but_does_not_warn(site: Site) -> None:
    reply = await read(site, "history/app/db?facts&limit=1", await new_token(site))
    [change] = json.loads(reply.body)["Changes"]
    assert change["Before"] == {"Value": None, "Size": 15, "Flags": 0, "Withheld": True} and not warnings_of(reply)


async def test_an_undo_that_needs_a_withheld_value_restores_nothing_of_the_folder(site: Site) -> None:
    agent = site.agent
    await put(agent, "app/db", PASSWORDS[0])
    to = await put(agent, "app/a", b"1")
    await agent.ask("DELETE", "/v1/kv/app/db")
    token = await new_token(site)
    await agent.ask("DELETE", "/v1/kv/app/a")
    assert REMEDY in await agent.ask("PUT", f"/v1/undo/app/?recurse&facts&to={to}", status=403, token=token)
    assert await agent.ask("GET", "/v1/kv/app/?recurse", status=404) == ""


async def test_a_later_token_gets_a_value_that_was_written_before_it_and_replaced_in_its_time(site: Site) -> None:
    agent = site.agent
    written = await put(agent, "app/db", b"third")
    token = await new_token(site)
    await agent.ask("DELETE", "/v1/kv/app/db")
    assert await agent.ask("GET", f"/v1/history/app/db?raw&at={written}", token=token) == "third"
    await agent.ask("PUT", "/v1/undo/app/db", token=token)
    assert await agent.ask("GET", "/v1/kv/app/db?raw") == "third"


async def test_the_value_before_a_series_is_withheld_from_a_token_that_was_made_during_the_series(site: Site) -> None:
    for number in range(20):
        await put(site.agent, "app/db", PASSWORDS[0] + b"%03d" % number)
    await put(site.agent, "app/db", b"public")
    token = await new_token(site)
    for number in range(5):
        await put(site.agent, "app/db", b"%d" % number)
    newest, series, *older = json.loads((await read(site, "history/app/db", token)).body)["Changes"]
    assert newest["Before"]["Value"] == series["After"]["Value"] == b64encode(b"3").decode() and series["Count"] > 10
    assert all(each["Before"] is None or each["Before"]["Value"] is None for each in (series, *older))


async def test_the_value_before_a_series_stays_hidden_when_the_start_of_the_history_moves_into_the_series() -> None:
    agent = await MemoryAgent().with_acls()
    for number in range(20):
        middle = await put(agent, "app/db", PASSWORDS[0] + b"%03d" % number)
    for number in range(5):
        await put(agent, "app/db", b"%d" % number)
    await agent.ask("DELETE", "/v1/kv/app/?recurse")
    await put(agent, "app/db", b"current")
    token = (await agent.create_token(WRITE))["SecretID"]
    agent.apply(HistoryKeep(True, middle))
    reply = await agent.fetch("GET", "/v1/history/app/db", token=token)
    changes = json.loads(reply.body)["Changes"]
    assert changes[-1]["First"]["Index"] < middle < changes[-1]["Index"]
    assert [each["Before"]["Value"] for each in changes if each["Before"]] == [None] * (len(changes) - 1)


async def test_values_that_are_empty_or_were_never_kept_do_not_count_as_withheld(site: Site) -> None:
    agent = site.agent
    await put(agent, "app/sub/", b"")
    await put(agent, "app/sub/large", bytes(VALUE_MAX + 1))
    await agent.ask("DELETE", "/v1/kv/app/sub/?recurse")
    plan = await agent.ask("GET", "/v1/undo/app/sub/?recurse", token=await new_token(site))
    assert [each["Key"] for each in plan["Changes"]] == ["app/sub/"]
    assert plan["Left"] == [{"Key": "app/sub/large", "Why": "its value was too large to be kept"}]


async def test_a_token_that_another_datacenter_stores_gets_no_former_value(site: Site) -> None:
    secret = site.witness["SecretID"]
    site.agent.caller.resolve_token(secret).index = None
    reply = await read(site, "undo/app/db", secret)
    assert reply.status == 403 and b"this datacenter does not store the token" in reply.body
    assert not shows_password(await read(site, "history/app/db", secret))
