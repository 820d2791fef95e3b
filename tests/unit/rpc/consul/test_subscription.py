"""A client agent follows the instances of a service over gRPC."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

import pytest
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.events import DataReceived, StreamEnded, TrailersReceived
from h2.settings import SettingCodes

from pyconsul.codec.protobuf import integer, read, sized, text
from pyconsul.rpc.consul.grpc_unary import TRANSFER_LEADER
from pyconsul.rpc.consul.subscription_messages import EVENT_BYTES_MAX
from pyconsul.rpc.wire.grpc_status import ABORTED
from pyconsul.testing.local_backend import LocalBackend, tokens_of
from tests.support.consul_client import ConsulClient
from tests.support.consul_port import served_port

PEERINGS = "/hashicorp.consul.internal.peering.PeeringService"
MANAGEMENT = "11111111-2222-3333-4444-555555555555"
PATH = "/subscribe.StateChangeSubscription/Subscribe"


class Follower:
    """One stream."""

    def __init__(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, request: bytes, path: str, **headers: str
    ) -> None:
        self._reader, self._writer = reader, writer
        self._h2 = H2Connection(H2Configuration(header_encoding="utf-8"))
        self._h2.initiate_connection()
        self._data = b""
        self.trailers: dict[Any, Any] = {}
        self.ended = False
        self.makes_room = True
        head = [(":method", "POST"), (":scheme", "http"), (":path", path), (":authority", "x")]
        head += [(name.replace("_", "-"), value) for name, value in headers.items()]
        self._h2.send_headers(1, [*head, ("content-type", "application/grpc"), ("te", "trailers")])
        self._h2.send_data(1, b"\0" + len(request).to_bytes(4, "big") + request, end_stream=True)
        writer.write(b"\x08" + self._h2.data_to_send())

    def use_settings_for_room(self) -> None:
        """The stream's window grows by SETTINGS alone, once it is used up."""
        self.makes_room = False
        self._h2.increment_flow_control_window(2**24)
        self._writer.write(self._h2.data_to_send())

    async def event(self) -> dict[int, Any] | None:
        """The next one; None: the stream has ended."""
        while True:
            size = int.from_bytes(self._data[1:5], "big")
            if len(self._data) >= 5 + size:
                message, self._data = self._data[5 : 5 + size], self._data[5 + size :]
                return read(message)
            if self.ended:
                return None
            for found in self._h2.receive_data(await asyncio.wait_for(self._reader.read(65_536), 30)):
                if isinstance(found, DataReceived):
                    self._data += found.data
                    if self.makes_room:
                        self._h2.acknowledge_received_data(found.flow_controlled_length, 1)
                    elif not self._h2.remote_flow_control_window(1):
                        self._h2.update_settings({SettingCodes.INITIAL_WINDOW_SIZE: 2**24})
                elif isinstance(found, TrailersReceived):
                    self.trailers = dict(found.headers)
                elif isinstance(found, StreamEnded):
                    self.ended = True
            self._writer.write(self._h2.data_to_send())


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


def asked(service: str, index: int = 0) -> bytes:
    return integer(1, 1) + integer(4, index) + sized(10, text(1, service))


def fields(message: Any) -> dict[int, Any]:
    return read(message)


def changes(event: dict[int, Any] | None) -> list[tuple[int, str, str]]:
    """Operation, node and service of each change in a batch of one or two."""
    assert event is not None
    found, batch = [], event[4]
    while batch:
        size = batch[1] if batch[1] < 128 else batch[1] & 127 | batch[2] << 7
        begin = 2 if batch[1] < 128 else 3
        change = fields(fields(batch[begin : begin + size])[10])
        instance = fields(change[2])
        found.append((change.get(1, 0), fields(instance[1])[2].decode(), fields(instance[2])[2].decode()))
        batch = batch[begin + size :]
    return found


async def register(client: ConsulClient, node: str, **more: Any) -> None:
    service = {"Service": "web", "ID": "web1", "Port": 80, **more}
    await client.call("Catalog.Register", {"Node": node, "Address": "10.0.0.1", "Service": service})


async def test_all_instances_come_first_and_then_each_change(client: ConsulClient, follow: Follow) -> None:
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


@pytest.mark.parametrize("change", ["policy", "no token"])
async def test_an_agent_begins_anew_when_the_rights_of_its_token_change(change: str) -> None:
    """It answers from what it was told, however long the service stays the same."""
    backend = LocalBackend()
    async with served_port(backend, await tokens_of(backend, MANAGEMENT)) as port:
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


async def test_an_agent_begins_anew_when_an_older_state_is_restored(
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


async def test_the_first_state_comes_in_events_that_agents_take(client: ConsulClient, follow: Follow) -> None:
    await large_service(client, 120)
    events, batches = await follow(asked("web")), []
    while 4 in (event := await events.event()):
        batches.append(event[4])
    assert max(map(len, batches)) < EVENT_BYTES_MAX < sum(map(len, batches))
    assert b"".join(batches).count(b"x" * 4096) == 120 * 9


async def test_a_window_grows_by_settings(client: ConsulClient, follow: Follow) -> None:
    await large_service(client, 4)
    events = await follow(asked("web"))
    events.use_settings_for_room()
    assert len((await events.event())[4]) > 2**17


async def test_instances_here_are_not_those_of_a_peer(client: ConsulClient, follow: Follow) -> None:
    await register(client, "n1")
    events = await follow(integer(1, 1) + sized(10, text(1, "web") + text(4, "other")))
    assert (await events.event()).keys() == {1, 2}, "the end of the snapshot comes first"


@pytest.mark.parametrize("method", ["PeeringList", "TrustBundleRead", "TrustBundleListByService"])
async def test_reads_of_peerings_block(port: Any, follow: Follow, method: str) -> None:
    """An agent asks again at once, for each of its sidecars."""
    watches, path = port.backend.consensus.store.watches, f"{PEERINGS}/{method}"
    before = len(watches)
    await follow(b"", path, min_query_index="1", max_query_time="10m0s")
    async with asyncio.timeout(30):
        while len(watches) == before:
            await asyncio.sleep(0)
    assert await (await follow(b"", path, min_query_index="1", max_query_time="1ms")).event() is not None


async def test_the_token_of_a_call_is_in_its_headers() -> None:
    backend = LocalBackend()
    async with served_port(backend, await tokens_of(backend, MANAGEMENT)) as port:
        for secret in ("", MANAGEMENT):
            reader, writer = await asyncio.open_connection("127.0.0.1", port.number)
            answers = Follower(reader, writer, b"", TRANSFER_LEADER.decode(), x_consul_token=secret)
            while await answers.event() is not None:
                pass
            writer.close()
            assert ("Permission denied" in answers.trailers["grpc-message"]) == (not secret)


async def test_who_comes_back_with_an_unknown_index_gets_all_again(client: ConsulClient, follow: Follow) -> None:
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
async def test_what_is_not_served_ends_with_its_code(follow: Follow, request_: bytes, path: str, code: str) -> None:
    events = await follow(request_, path)
    assert await events.event() is None
    assert events.trailers["grpc-status"] == code


@pytest.mark.parametrize("method", ["PeeringList", "PeeringRead", "PeeringDelete"])
async def test_there_are_no_peerings(follow: Follow, method: str) -> None:
    answers = await follow(text(1, "east"), f"{PEERINGS}/{method}")
    assert await answers.event() == {}
    assert await answers.event() is None
    assert answers.trailers["grpc-status"] == "0"


async def test_what_is_no_http_ends_the_connection(port: Any) -> None:
    reader, writer = await asyncio.open_connection("127.0.0.1", port.number)
    writer.write(b"\x08GET / HTTP/1.1\r\n\r\n" + bytes(100))
    await asyncio.wait_for(reader.read(), 30)
    writer.close()
