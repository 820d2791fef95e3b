"""A lock holder learns from its blocking query that its server may be cut off. Whole agents, with default timings."""

import asyncio
import logging
from contextlib import AsyncExitStack, closing

import pytest

from pyconsul.agent.context import Environment
from pyconsul.agent.open_server import open_server
from pyconsul.agent.supervisor import Supervisor
from pyconsul.config.build import load
from tests.kit.cluster_host import replace_host
from tests.kit.virtual_time import elapsed, until
from tests.support.seeds import seeded_random

pytestmark = [pytest.mark.virtual_time, pytest.mark.consensus]

HOSTS = ("127.0.0.1", "127.0.0.2")
SETTINGS = "-hcl=ports { dns = -1, serf_wan = -1 } connect { enabled = false }"


@pytest.mark.parametrize("at_leader", [True, False])
async def test_a_blocking_query_fails_about_ten_seconds_after_the_quorum_is_lost(tmp_path, monkeypatch, at_leader):
    replace_host(monkeypatch)
    random, agents = seeded_random(1), {}
    async with AsyncExitStack() as stack:
        for number, host in enumerate(HOSTS):
            (folder := tmp_path / host).mkdir()
            flags = f"-server -bootstrap-expect=2 -node=n{number} -bind={host} -client={host} -retry-join={HOSTS[0]}"
            config = load([*flags.split(), f"-data-dir={folder}", SETTINGS])
            node_id = f"00000000-0000-4000-8000-{number:012}"
            environment = Environment(node_id, folder, Supervisor(logging.getLogger("agent")), random=random)
            agents[host] = await open_server(config, environment)
            stack.push_async_callback(agents[host].stop)
            await agents[host].start()
        await until(lambda: all(each.consensus.leader_address() for each in agents.values()), "a leader")
        other, asked = sorted(HOSTS, key=lambda host: agents[host].consensus.is_leader == at_leader)
        reader, writer = await asyncio.open_connection(asked, 8500)
        stack.enter_context(closing(writer))
        writer.write(b"GET /v1/kv/lock?index=1000&wait=30s HTTP/1.1\r\nHost: localhost\r\n\r\n")
        await asyncio.sleep(1)
        await agents[other].stop()
        lost_at, response = elapsed(), await reader.read(4096)
        assert response.startswith(b"HTTP/1.1 500 ") and b"No cluster leader" in response
        assert 8 < elapsed() - lost_at < 12
