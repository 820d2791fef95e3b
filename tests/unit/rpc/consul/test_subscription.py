"""A client agent follows the instances of a service over gRPC."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

import pytest

from pyconsul.codec.protobuf import integer, sized, text
from pyconsul.rpc.consul.grpc_unary import TRANSFER_LEADER
from pyconsul.rpc.consul.subscription_messages import EVENT_BYTES_MAX
from pyconsul.rpc.wire.grpc_status import ABORTED
from pyconsul.testing.local_backend import LocalBackend
from tests.kit.memory import MANAGEMENT, MemoryAgent
from tests.support.consul_client import ConsulClient
from tests.support.consul_port import port_of
from tests.unit.rpc.consul.grpc_follower import PATH, Follower, asked, changes

PEERINGS = "/hashicorp.consul.internal.peering.PeeringService"


Follow = Callable[..., Awaitable[Follower]]


@pytest.fixture
async def follow(port: Any) -> AsyncIterator[Follow]:
    writers = []

    async def begin(request: bytes, path: str = PATH, **headers: str) -> Follower:
        reader, writer = await asyncio.open_connection("127.0.0.1", port.number)
        writers.append(writer)
        return Follower(reader, writer, request, path, **headers)

    yield begin
    for writer in writers:
        writer.close()


async def register(client: ConsulClient, node: str, **more: Any) -> None:
    service = {"Service": "web", "ID": "web1", "Port": 80, **more}
    await client.call("Catalog.Register", {"Node": node, "Address": "10.0.0.1", "Service": service})


async def test_a_subscription_sends_a_snapshot_and_then_each_change(client: ConsulClient, follow: Follow) -> None:
    await register(client, "n1")
    events = await follow(asked("web"))
    assert changes(await events.event()) == [(0, "n1", "web1")]
    end = await events.event()
    assert end is not None
    assert end[2] == 1
    await register(client, "n2")
    assert changes(await events.event()) == [(0, "n2", "web1")]
    await client.call("Catalog.Deregister", {"Node": "n1"})
    event = await events.event()
    assert changes(event) == [(1, "n1", "web1")]
    assert event is not None
    assert event[1] > end[1]


@pytest.mark.access_control
@pytest.mark.parametrize("change", ["policy", "no token"])
async def test_a_subscription_is_aborted_when_its_tokens_permissions_change(change: str) -> None:
    """It answers from what it was told, however long the service stays the same."""
    backend = LocalBackend()
    async with port_of(await MemoryAgent(backend=backend).with_acls()) as port:
        client = await ConsulClient.connect("127.0.0.1", port.number)

        async def manage(method: str, **argument: Any) -> Any:
            return await client.call(method, {"Token": MANAGEMENT, **argument})

        policy = await manage("ACL.PolicySet", Policy={"Name": "p", "Rules": 'service "db" { policy = "read" }'})
        token = await manage("ACL.TokenSet", ACLToken={"Policies": [{"Name": "p"}]}, Create=True)
        reader, writer = await asyncio.open_connection("127.0.0.1", port.number)
        events = Follower(reader, writer, asked("web") + text(3, token["SecretID"]), PATH)
        assert await events.event()
        if change == "policy":
            await manage("ACL.PolicySet", Policy={"ID": policy["ID"], "Name": "p", "Rules": ""})
        else:
            await manage("ACL.TokenDelete", TokenID=token["AccessorID"])
        assert await events.event() is None
        assert events.trailers["grpc-status"] == str(ABORTED)
        writer.close()
        await client.close()


async def test_a_subscription_is_aborted_when_an_older_snapshot_is_restored(
    port: Any, client: ConsulClient, follow: Follow
) -> None:
    machine = port.backend.consensus.machine
    older = list(machine.snapshot())
    await register(client, "n1")
    events = await follow(asked("web"))
    assert changes(await events.event()) == [(0, "n1", "web1")]
    assert await events.event()
    machine.restore(older)
    assert await events.event() is None
    assert events.trailers["grpc-status"] == str(ABORTED)


async def large_service(client: ConsulClient, instances: int) -> None:
    checks = [{"CheckID": f"c{number}", "Output": "x" * 4096} for number in range(9)]
    await client.call("Catalog.Register", {"Node": "n1", "Address": "10.0.0.1", "Checks": checks})
    for number in range(instances):
        await register(client, "n1", ID=f"web{number}")


async def test_snapshot_events_stay_below_the_message_limit_of_agents(client: ConsulClient, follow: Follow) -> None:
    await large_service(client, 120)
    events, batches = await follow(asked("web")), []
    while 4 in (event := await events.event()):
        batches.append(event[4])
    assert max(map(len, batches)) < EVENT_BYTES_MAX < sum(map(len, batches))
    assert b"".join(batches).count(b"x" * 4096) == 120 * 9


async def test_a_settings_frame_that_enlarges_the_window_unblocks_a_large_event(
    client: ConsulClient, follow: Follow
) -> None:
    await large_service(client, 4)
    events = await follow(asked("web"))
    events.use_settings_for_room()
    assert len((await events.event())[4]) > 2**17


async def test_subscribing_to_a_peers_service_returns_no_local_instances(client: ConsulClient, follow: Follow) -> None:
    await register(client, "n1")
    events = await follow(integer(1, 1) + sized(10, text(1, "web") + text(4, "other")))
    assert (await events.event()).keys() == {1, 2}, "the end of the snapshot comes first"


@pytest.mark.parametrize("method", ["PeeringList", "TrustBundleRead", "TrustBundleListByService"])
async def test_a_peering_read_with_a_min_query_index_blocks_until_its_max_query_time(
    port: Any, follow: Follow, method: str
) -> None:
    """An agent asks again at once, for each of its sidecars."""
    watches, path = port.backend.consensus.store.watches, f"{PEERINGS}/{method}"
    before = len(watches)
    await follow(b"", path, min_query_index="1", max_query_time="10m0s")
    async with asyncio.timeout(30):
        while len(watches) == before:
            await asyncio.sleep(0)
    assert await (await follow(b"", path, min_query_index="1", max_query_time="1ms")).event() is not None


@pytest.mark.access_control
async def test_a_grpc_call_is_authorized_by_its_x_consul_token_header() -> None:
    backend = LocalBackend()
    async with port_of(await MemoryAgent(backend=backend).with_acls()) as port:
        for secret in ("", MANAGEMENT):
            reader, writer = await asyncio.open_connection("127.0.0.1", port.number)
            answers = Follower(reader, writer, b"", TRANSFER_LEADER.decode(), x_consul_token=secret)
            while await answers.event() is not None:
                pass
            writer.close()
            assert ("Permission denied" in answers.trailers["grpc-message"]) == (not secret)


async def test_resuming_at_an_unknown_index_gives_a_new_snapshot(client: ConsulClient, follow: Follow) -> None:
    await register(client, "n1")
    events = await follow(asked("web", index=3000))
    assert await events.event() == {3: 1}
    assert changes(await events.event()) == [(0, "n1", "web1")]


async def test_a_service_without_instances_has_an_empty_snapshot(follow: Follow) -> None:
    event = await (await follow(asked("nothing"))).event()
    assert event is not None
    assert (event[1] >= 1, event[2]) == (True, 1)


@pytest.mark.parametrize(
    ("request_", "path", "code"),
    [
        (asked("web"), "/other.Service/Method", "12"),
        (b"", f"{PEERINGS}/Establish", "12"),
        (b"\xff", "/hashicorp.consul.internal.operator.OperatorService/TransferLeader", "3"),
        (integer(1, 7), PATH, "12"),
        (integer(1, 1), PATH, "3"),
        (b"\xff", PATH, "3"),
    ],
)
async def test_an_unsupported_request_ends_with_its_grpc_status(
    follow: Follow, request_: bytes, path: str, code: str
) -> None:
    events = await follow(request_, path)
    assert await events.event() is None
    assert events.trailers["grpc-status"] == code


@pytest.mark.parametrize("method", ["PeeringList", "PeeringRead", "PeeringDelete"])
async def test_peering_list_read_and_delete_succeed_with_empty_replies(follow: Follow, method: str) -> None:
    answers = await follow(text(1, "east"), f"{PEERINGS}/{method}")
    assert await answers.event() == {}
    assert await answers.event() is None
    assert answers.trailers["grpc-status"] == "0"


async def test_an_invalid_http2_preface_closes_the_connection(port: Any) -> None:
    reader, writer = await asyncio.open_connection("127.0.0.1", port.number)
    writer.write(b"\x08GET / HTTP/1.1\r\n\r\n" + bytes(100))
    await asyncio.wait_for(reader.read(), 30)
    writer.close()
