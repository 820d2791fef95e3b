"""What is asked with ``?dc=`` is answered as the datacenter itself answers."""

import asyncio
import json
from collections.abc import AsyncIterator

import msgspec
import pytest

from pyconsul.api.blocking import response_of
from pyconsul.api.call import Call
from pyconsul.api.endpoint import GlobalEndpoint
from pyconsul.api.mesh.authorize import DecisionsRead
from pyconsul.api.routes import ROUTES
from pyconsul.net.http.request import Request
from pyconsul.net.http.response import Deferred, StreamedResponse
from pyconsul.rpc.consul import responses
from pyconsul.rpc.consul.endpoints import ENDPOINTS
from pyconsul.rpc.consul.methods import METHODS
from pyconsul.rpc.wire.argument import Argument
from tests.kit.memory import MANAGEMENT, index_of
from tests.kit.virtual_time import until
from tests.support.permissions_table import ACCESSOR, IDS, SITE, TABLE
from tests.unit.rpc.federation.servers import FederatedAgent, body_for, comparable, forwarding_to, server_of_dc2

_NOT_ALIKE = ("GET /v1/snapshot", "PUT /v1/snapshot", "GET /v1/operator/top")
"""Snapshots have times in them, and the sizes of tables depend on random keys."""
_OF_NO_DATACENTER = {
    f"{method.decode()} {route.template}"
    for route in ROUTES
    for method, endpoint in route.endpoints.items()
    if isinstance(endpoint, GlobalEndpoint | DecisionsRead)
}


@pytest.fixture
async def servers() -> AsyncIterator[tuple[FederatedAgent, FederatedAgent]]:
    """A server of dc2, and one of dc1 that forwards to another dc2 with the same content."""
    direct, remote = await server_of_dc2(), await server_of_dc2()
    remote.store.timeline.set(direct.store.timeline.id)
    async with forwarding_to(remote) as forwarding:
        yield direct, forwarding
    direct.close()


async def test_each_endpoint_gives_the_same_response_forwarded_from_another_datacenter_as_locally(
    servers: tuple[FederatedAgent, FederatedAgent],
) -> None:
    for method, target, body in SITE:
        if target.startswith("/v1/agent/"):
            continue
        data = body_for(target, body)
        for server in servers:
            answer = await server.fetch(method, target, data)
            assert answer.status == 200, (server.dc, target, answer.body)
            if target in IDS:
                server.ids[target] = json.loads(answer.body)["ID"]
    wrong = {}
    for name, asked in TABLE.items():
        if name in _OF_NO_DATACENTER or name in _NOT_ALIKE or asked.endless:
            continue
        itself, other = [
            comparable(await server.fetch(name.split()[0], asked.target, body_for(asked.target, asked.body)))
            for server in servers
        ]
        if itself != other:
            wrong[name] = (itself, other)
    assert not wrong, "\n".join(f"{name}\n   {itself}\n   {other}" for name, (itself, other) in wrong.items())


@pytest.mark.parametrize("target", ["/v1/config/service-intentions", "/v1/config/service-intentions/db"])
async def test_forwarded_config_entry_keeps_the_times_of_an_intention_that_has_an_id(servers, target):
    _, near = servers
    intention = b'{"SourceName": "web", "DestinationName": "db", "Action": "allow"}'
    assert (await near.fetch("POST", "/v1/connect/intentions", intention)).status == 200
    (created,) = [each["CreatedAt"] for each in json.loads((await near.fetch("GET", "/v1/connect/intentions")).body)]
    response = await near.fetch("GET", target)
    assert response.status == 200
    assert f'"LegacyCreateTime":"{created}"'.encode() in response.body


async def test_less_common_request_bodies_give_the_same_response_when_forwarded(
    servers: tuple[FederatedAgent, FederatedAgent],
) -> None:
    node = {"Node": "n", "Address": "10.0.0.1", "Datacenter": "dc2", "Meta": {"a": "b"}}
    gateway = {"Kind": "terminating-gateway", "Name": "gate", "Services": [{"Name": "without-instances"}]}
    questions = [{"Resource": "key", "Segment": "a", "Access": "write"}, {"Resource": "acl", "Access": "read"}]
    questions.append({"Resource": "node", "Access": "read", "Prefix": True})
    for method, target, body in (
        ("PUT", "/v1/txn", [{"Node": {"Verb": "set", "Node": node}}]),
        ("PUT", "/v1/txn", [{"Node": {"Verb": "get", "Node": {"Node": "n"}}}]),
        ("PUT", "/v1/config", gateway),
        ("GET", "/v1/internal/ui/gateway-services-nodes/gate", None),
        ("POST", "/v1/internal/acl/authorize", questions),
        ("PUT", "/v1/acl/token/", {"AccessorID": ACCESSOR}),
        ("GET", f"/v1/acl/token/{ACCESSOR}", None),
    ):
        itself, other = [comparable(await server.fetch(method, target, body_for(target, body))) for server in servers]
        assert itself[0] == 200
        assert other == itself


@pytest.mark.storage
async def test_a_snapshot_of_a_remote_datacenter_is_saved_and_restored(
    servers: tuple[FederatedAgent, FederatedAgent],
) -> None:
    _, near = servers
    await near.fetch("PUT", "/v1/kv/a", b"old")
    archive = await near.fetch("GET", "/v1/snapshot")
    assert archive.body.startswith(b"\x1f\x8b")
    assert index_of(archive) > 0
    await near.fetch("PUT", "/v1/kv/a", b"new")
    assert (await near.fetch("PUT", "/v1/snapshot", archive.body)).status == 200
    assert (await near.fetch("GET", "/v1/kv/a?raw")).body == b"old"
    refused = await near.fetch("PUT", "/v1/snapshot", b"no archive")
    assert refused.status == 500


@pytest.mark.parametrize("path", ["kv/a?", "kv/?recurse", "health/service/web?", "catalog/services?", "session/list?"])
async def test_a_forwarded_blocking_query_returns_when_the_remote_dc_restores_older_state(path: str) -> None:
    remote = await server_of_dc2()
    async with forwarding_to(remote) as near, asyncio.timeout(30):
        older = list(remote.backend.consensus.machine.snapshot())
        await near.fetch("PUT", "/v1/kv/a", b"new")
        index, before = remote.store.applied_index, len(remote.store.watches)
        blocked = asyncio.ensure_future(near.fetch("GET", f"/v1/{path}&index={index}"))
        await until(lambda before=before: len(remote.store.watches) > before)
        remote.backend.consensus.machine.restore(older)
        assert 0 < index_of(await blocked) < index


def test_the_global_flag_of_an_operator_usage_rpc_becomes_the_global_query_parameter() -> None:
    arguments = [Argument({"Global": wanted}) for wanted in (True, False)]
    queries = [METHODS.serving("Operator.Usage", each).decode_request(each).query for each in arguments]
    assert queries == [(("global", "true"),), ()]


async def test_translate_wan_addrs_returns_the_wan_addresses_of_remote_nodes_and_services(
    servers: tuple[FederatedAgent, FederatedAgent],
) -> None:
    _, near = servers
    node = {"Node": "n", "Address": "10.0.0.1", "TaggedAddresses": {"wan": "192.0.2.1"}, "Datacenter": "dc2"}
    service = {"Service": "s", "Port": 80, "TaggedAddresses": {"wan": {"Address": "192.0.2.2", "Port": 81}}}
    await near.fetch("PUT", "/v1/catalog/register", json.dumps({**node, "Service": service}).encode())
    api = near.app.api
    for translates, own, port, address in ((False, "", 80, "10.0.0.1"), (True, "192.0.2.2", 81, "192.0.2.1")):
        near.app.configure(msgspec.structs.replace(api.config, translate_wan_addrs=translates))
        (found,) = json.loads((await near.fetch("GET", "/v1/health/service/s")).body)
        assert (found["Service"]["Address"], found["Service"]["Port"]) == (own, port)
        assert found["Node"]["Address"] == address


async def test_a_long_forwarded_key_list_equals_the_direct_response(
    servers: tuple[FederatedAgent, FederatedAgent],
) -> None:
    itself, near = servers
    for server in servers:
        for begin in range(0, 640, 64):
            operations = [{"KV": {"Verb": "set", "Key": f"k{number}"}} for number in range(begin, begin + 64)]
            assert (await server.fetch("PUT", "/v1/txn", json.dumps(operations).encode())).status == 200
    for target in ("/v1/kv/?recurse", "/v1/kv/?keys"):
        expected, found = [json.loads((await server.fetch("GET", target)).body) for server in (itself, near)]
        assert len(found) == 640
        assert found == expected


@pytest.mark.access_control
async def test_long_forwarded_acl_lists_are_streamed(servers: tuple[FederatedAgent, FederatedAgent]) -> None:
    _, near = servers
    call = Call(near.app.api, near.app.caller, ENDPOINTS["GET /v1/acl/tokens"])
    for name, field in (("tokens", "Tokens"), ("policies", "Policies"), ("roles", "Roles")):
        (binding,) = METHODS.by_endpoint[f"GET /v1/acl/{name}"]
        assert isinstance(binding.decode_reply(call, {field: [{"Hash": ""}] * 1000}), StreamedResponse)


async def test_wan_address_translation_of_a_long_reply_yields_to_the_event_loop() -> None:
    steps = asyncio.create_task(responses.all_over_wan({"Nodes": [{"Node": "n"}] * 1000, "Index": 5}))
    await asyncio.sleep(0)
    assert not steps.done()
    assert await steps == {"Nodes": [{"Node": "n"}] * 1000, "Index": 5}


async def test_a_forwarded_blocking_query_returns_the_current_value_when_the_agent_stops(
    servers: tuple[FederatedAgent, FederatedAgent],
) -> None:
    _, near = servers
    await near.fetch("PUT", "/v1/kv/a", b"1")
    index = index_of(await near.fetch("GET", "/v1/kv/a"))
    target = f"/v1/kv/a?raw&index={index}&wait=50s&dc=dc2".encode()
    waiting = near.app.handle(Request(b"GET", target, {b"x-consul-token": MANAGEMENT.encode()}))
    assert isinstance(waiting, Deferred)
    assert waiting.waits_for_news
    waiting.hurry()
    assert (await response_of(waiting)).body == b"1"


async def test_errors_have_the_same_text_when_forwarded(servers: tuple[FederatedAgent, FederatedAgent]) -> None:
    for method, target in (
        ("GET", "/v1/health/service/web?passing=perhaps"),
        ("GET", "/v1/kv/a?index=x"),
        ("PUT", "/v1/kv/a?cas=1&acquire=x"),
        ("GET", "/v1/catalog/nodes?filter=Nothing"),
        ("PUT", "/v1/session/destroy/"),
        ("GET", "/v1/connect/intentions/exact?source=a"),
    ):
        itself, other = [comparable(await server.fetch(method, target)) for server in servers]
        assert other[0] == itself[0], target
        assert other[1].partition("&dc=")[0] == itself[1], target
