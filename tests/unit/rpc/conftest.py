"""A server port with an API in memory behind it, and a client agent of Consul."""

import asyncio
from collections.abc import AsyncIterator, Callable, Mapping

import pytest
import uvloop

from tests.support.consul_client import ConsulClient
from tests.support.consul_port import Port, served_port


def pytest_asyncio_loop_factories(
    config: pytest.Config, item: pytest.Item
) -> Mapping[str, Callable[[], asyncio.AbstractEventLoop]]:
    return {"uvloop": uvloop.new_event_loop}


@pytest.fixture
async def port() -> AsyncIterator[Port]:
    async with served_port() as port:
        yield port


@pytest.fixture
async def client(port: Port) -> AsyncIterator[ConsulClient]:
    client = await ConsulClient.connect("127.0.0.1", port.number)
    yield client
    await client.close()
