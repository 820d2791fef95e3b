"""Transactions take records as other endpoints show them, and as clients write them."""

from typing import Any

import pytest

from tests.kit.memory import MemoryAgent
from tests.unit.api.guarded_agent import SomeTokens

NODE = {"Node": {"Verb": "set", "Node": {"Node": "n", "Address": "1.2.3.4", "Partition": "", "PeerName": ""}}}


async def test_a_service_set_operation_accepts_the_output_of_the_agent_service_endpoint() -> None:
    api = MemoryAgent()
    await api.ask("PUT", "/v1/agent/service/register", {"Name": "web", "Port": 80})
    shown = await api.ask("GET", "/v1/agent/service/web")
    written = {"Service": {"Verb": "set", "Node": "n", "Service": {**shown, "Partition": "", "PeerName": ""}}}
    await api.ask("PUT", "/v1/txn", [NODE, written])
    (found,) = await api.ask("GET", "/v1/health/service/web?filter=Node.Node==n")
    assert found["Service"]["Port"] == 80


@pytest.mark.parametrize("ending", ["", "Duration"])
async def test_a_check_set_operation_keeps_the_durations_of_the_check_definition(ending: str) -> None:
    definition = {f"Interval{ending}": "10s", f"Timeout{ending}": 3e9, f"DeregisterCriticalServiceAfter{ending}": "1m"}
    check: dict[str, Any] = {"Node": "n", "Name": "c", "Partition": "", "PeerName": "", "Definition": definition}
    answer = await MemoryAgent().ask("PUT", "/v1/txn", [NODE, {"Check": {"Verb": "set", "Check": check}}])
    kept = answer["Results"][1]["Check"]["Definition"]
    assert kept == {"Interval": "10s", "Timeout": "3s", "DeregisterCriticalServiceAfter": "1m0s"}


SET = '{"KV":{"Verb":"set","Key":"a","Value":"aGk=","Flags":1,"Index":2,"Session":"s"},"Node":null}'


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("", ""),
        ('"a"', '"\\u00e4\\ud83d\\ude00\\n"'),
        ('"a"', '"\\ud800"'),
        ('"Key"', '"key"'),
        ('"aGk="', "null"),
        ('"aGk="', '"aG\\nk="'),
        ('"aGk="', '"aGk"'),
        ('"Flags":1', '"Flags":null'),
        ('"Flags":1', '"Flags":1.0'),
        ('"Flags":1', '"Flags":-1'),
        ('"Flags":1', '"Flags":18446744073709551616'),
        ('"Flags":1', '"Flags":1,"Flags":7'),
        ('"Flags":1', '"Flags":true'),
        ('"Flags":1', '"Flag":1'),
        ('"Node":null', '"Node":{}'),
        ('"Verb":"set",', ""),
    ],
)
async def test_the_fast_and_general_kv_operation_decoders_give_the_same_result(old: str, new: str) -> None:
    """An operation in small letters is read in the general way."""
    answers = []
    for name in ("KV", "kv"):
        body = SET.replace(old, new).replace('"KV"', f'"{name}"')
        agent = MemoryAgent()
        written = await agent.respond("PUT", "/v1/txn", f"[{body}]".encode())
        answers.append((written.status, written.body, (await agent.respond("GET", "/v1/kv/?recurse")).body))
    assert answers[0] == answers[1]


async def test_a_kv_operation_with_an_empty_partition_field_is_accepted() -> None:
    await MemoryAgent().ask("PUT", "/v1/txn", [{"KV": {"Verb": "set", "Key": "a", "Value": "", "Partition": ""}}])


@pytest.mark.parametrize("first", [[], [{"KV": {"Verb": "set", "Key": "open/new"}}]], ids=["read", "write"])
async def test_get_tree_returns_only_readable_keys_beside_a_tree_that_is_readable_as_a_whole(first: list[Any]) -> None:
    api = MemoryAgent()
    for key in ("open/a", "mixed/a", "mixed/secret", "secret"):
        await api.ask("PUT", f"/v1/kv/{key}", b"x")
    api.api.resolver = SomeTokens(
        reader='key_prefix "open/" { policy = "write" } key_prefix "mixed/" { policy = "read" }'
        'key "mixed/secret" { policy = "deny" }'
    )
    reads = [("get-tree", "open/a"), ("get-tree", "mixed/"), ("get-tree", "sec"), ("get", "secret")]
    operations = [{"KV": {"Verb": verb, "Key": key}} for verb, key in reads]
    answer = await api.ask("PUT", "/v1/txn", first + operations, token="reader")
    assert [each["KV"]["Key"] for each in answer["Results"][len(first) :]] == ["open/a", "mixed/a"]
