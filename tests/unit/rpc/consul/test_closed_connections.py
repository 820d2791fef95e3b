"""Connections of Consul's agents come and go for months. They are freed by reference counting alone."""

import asyncio

from pyconsul.codec.protobuf import integer, text
from tests.support.consul_client import ConsulClient
from tests.support.consul_port import Port
from tests.support.cycles import freed_without_collector
from tests.unit.rpc.consul.grpc_follower import PATH, Follower


async def test_a_closed_connection_with_a_blocking_query_leaves_no_cycles(port: Port) -> None:
    client = await ConsulClient.connect("127.0.0.1", port.number)
    index = (await client.call("KVS.Get", {"Key": "a"}))["Index"]
    client.send(client.begin(), "KVS.Get", {"Key": "a", "MinQueryIndex": index})
    client.send(client.begin(), "Health.ServiceNodes", {"ServiceName": "web", "MinQueryIndex": index})
    await client.call("Status.Ping", {})
    async with freed_without_collector(port.listener):
        await client.close()


async def test_a_closed_connection_with_a_subscription_leaves_no_cycles(port: Port) -> None:
    reader, writer = await asyncio.open_connection("127.0.0.1", port.number)
    follower = Follower(reader, writer, integer(1, 1) + text(2, "web"), PATH)
    assert await follower.event() is not None
    async with freed_without_collector(port.listener):
        writer.close()
