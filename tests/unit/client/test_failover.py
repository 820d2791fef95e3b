"""Which requests a client with several addresses sends to the next agent."""

from __future__ import annotations

import pytest

import pyconsul
from pyconsul import Answer, AsyncClient
from pyconsul.client.threads import run
from pyconsul.testing import server
from tests.unit.client.scripted_responses import REFUSED, Script

TRUE = Answer(200, {}, b"true")
AGENTS = ["own:1", "second:1", "third:1"]


def asked(script):
    return [call.address for call in script.calls]


def test_a_write_that_was_not_executed_fails_over_at_once_and_the_client_stays_there():
    script = Script(REFUSED, Answer(500, {}, b"No known Consul servers"), TRUE)
    client = AsyncClient(AGENTS, transport=script)
    run(client.kv.put("a", "1"))
    run(client.kv.put("a", "2"))
    assert asked(script) == ["", "second:1", "third:1", "third:1"] and script.time == 0


@pytest.mark.parametrize("unknown", [pyconsul.RequestError("EOF", sent=True), Answer(500, {}, b"leadership lost")])
def test_after_a_write_with_an_unknown_outcome_only_the_next_request_fails_over(unknown):
    script = Script(unknown, TRUE)
    client = AsyncClient(AGENTS, transport=script)
    with pytest.raises(pyconsul.ClientError):
        run(client.kv.put("a", "1"))
    run(client.kv.put("b", "1"))
    assert [(call.address, call.path) for call in script.calls] == [("", "/v1/kv/a"), ("second:1", "/v1/kv/b")]


@pytest.mark.parametrize("path", ["agent/service/register", "session/create", "session/renew/1", "session/destroy/1"])
def test_what_belongs_to_the_own_agent_never_fails_over(path):
    script = Script(REFUSED)
    with pytest.raises(pyconsul.RequestError):
        run(AsyncClient(AGENTS, transport=script).request("PUT", f"/v1/{path}"))
    assert set(asked(script)) == {""}


def test_a_wrong_address_is_refused_before_it_is_needed():
    with pytest.raises(pyconsul.SettingsError):
        pyconsul.Client(["own:1", "ftp://second"])


async def test_both_clients_write_and_follow_at_the_second_agent(tmp_path):
    with server() as consul:
        addresses = [f"unix://{tmp_path}/gone", consul.url]
        with pyconsul.Client(addresses, retry_s=0) as client:
            assert next(client.follow("")).kind == "end-of-snapshot"
            client.kv["a"] = "1"
        async with AsyncClient(addresses, retry_s=0) as client, client.kv_view("") as view:
            assert await client.kv.get("a") == view.value["a"].value == b"1"
