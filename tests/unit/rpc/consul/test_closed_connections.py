"""Connections of Consul's agents come and go for months. They are freed by reference counting alone."""

from __future__ import annotations

from tests.support.consul_client import ConsulClient
from tests.support.consul_port import Port
from tests.support.cycles import freed_without_collector


async def test_with_a_blocking_query(port: Port) -> None:
    client = await ConsulClient.connect("127.0.0.1", port.number)
    index = (await client.call("KVS.Get", {"Key": "a"}))["Index"]
    client.send(client.begin(), "KVS.Get", {"Key": "a", "MinQueryIndex": index})
    client.send(client.begin(), "Health.ServiceNodes", {"ServiceName": "web", "MinQueryIndex": index})
    await client.call("Status.Ping", {})
    async with freed_without_collector(port.listener):
        await client.close()
