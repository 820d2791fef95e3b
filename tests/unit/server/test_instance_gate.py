"""The leader refuses writes that would make an instance's checks repeat too much of its name and tags."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

import msgspec
import pytest

from pyconsul.errors import ApplyError
from pyconsul.model import instance_size
from pyconsul.model.catalog import PASSING, SERVICE_MAINTENANCE, Check, Node, Service
from pyconsul.model.txn import CheckOp, ServiceOp
from pyconsul.server.consensus import Consensus
from pyconsul.state.fsm.commands import Register, Txn
from tests.kit.cluster import Cluster

pytestmark = pytest.mark.virtual_time

NODE = Node("", "Host", "10.0.0.1", "dc1")
SMALL = Service("Host", "Web", "web", [])
LARGE = Service("Host", "Web", "web", ["t" * 1000] * 100)
CHECKS_MAX = 10
TOO_LARGE = "is too large: each of its .* checks would repeat .* and the limit is 1 MiB"


def checks(end: int, begin: int = 0) -> list[Check]:
    return [Check("Host", f"c{number}", "", service_id="WEB") for number in range(begin, end)]


@pytest.fixture
async def cluster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Cluster]:
    monkeypatch.setattr(instance_size, "REPEATED_BYTES_MAX", 1 << 20)
    async with Cluster(tmp_path) as cluster:
        await (await cluster.start_voters()).consensus.write(Register(NODE))
        yield cluster


@pytest.fixture
async def leader(cluster: Cluster) -> Consensus:
    return (await cluster.leader()).consensus


@pytest.mark.parametrize(
    ("stored", "command"),
    [
        (Register(NODE), Register(NODE, LARGE, checks(CHECKS_MAX + 1))),
        (Register(NODE), Register(NODE, Service("Host", "Web", "w" * 100_000), checks(CHECKS_MAX + 1))),
        (Register(NODE), Register(NODE, Service("Host", "Web", "web", ["<" * 20_000]), checks(CHECKS_MAX))),
        (Register(NODE, LARGE, checks(CHECKS_MAX)), Register(NODE, None, checks(CHECKS_MAX + 1, CHECKS_MAX))),
        (Register(NODE, SMALL, checks(CHECKS_MAX + 1)), Register(NODE, LARGE)),
        (Register(NODE), Txn([ServiceOp("set", LARGE), *(CheckOp("cas", each) for each in checks(CHECKS_MAX + 1))])),
        (Register(NODE, LARGE), Txn([*(CheckOp("set", each) for each in checks(20)), ServiceOp("set", SMALL)])),
    ],
    ids=["tags", "name", "escaped tags", "one more check", "more tags", "transaction", "tags shrink too late"],
)
async def test_oversized_instance_is_refused_at_every_server_and_stays_out_of_the_log(
    cluster: Cluster, leader: Consensus, stored: Register, command: Register | Txn
) -> None:
    await leader.write(stored)
    logged_bytes = leader.raft.core.log.bytes_added
    for server in cluster.running:
        with pytest.raises(ApplyError, match=TOO_LARGE):
            await server.consensus.write(command)
    assert leader.raft.core.log.bytes_added == logged_bytes


async def test_concurrent_writes_cannot_pass_the_limit_together(leader: Consensus) -> None:
    writes = [Register(NODE, LARGE), *(Register(NODE, None, [each]) for each in checks(3 * CHECKS_MAX))]
    results = await asyncio.gather(*map(leader.write, writes), return_exceptions=True)
    assert results.count(True) == 1 + CHECKS_MAX == 1 + len(leader.store.catalog.checks_of_service("web"))
    assert ("host", "web") not in leader._instance_gate._pending


async def test_instance_at_the_limit_can_enter_maintenance_and_trade_tags_for_checks(leader: Consensus) -> None:
    await leader.write(Register(NODE, LARGE, checks(CHECKS_MAX)))
    assert await leader.write(Register(NODE, None, [Check("Host", SERVICE_MAINTENANCE + "Web", "", service_id="Web")]))
    assert await leader.write(Register(NODE, SMALL, checks(5 * CHECKS_MAX)))


async def test_stored_instance_above_the_limit_can_be_updated_but_cannot_grow(
    leader: Consensus, monkeypatch: pytest.MonkeyPatch
) -> None:
    with monkeypatch.context() as higher_limit:
        higher_limit.setattr(instance_size, "REPEATED_BYTES_MAX", 1 << 30)
        await leader.write(Register(NODE, LARGE, checks(2 * CHECKS_MAX)))
    passing = msgspec.structs.replace(checks(1)[0], status=PASSING)
    assert await leader.write(Register(NODE, msgspec.structs.replace(LARGE, port=81), [passing]))
    assert not (await leader.write(Txn([CheckOp("set", checks(1)[0])]))).errors
    with pytest.raises(ApplyError, match=TOO_LARGE):
        await leader.write(Register(NODE, None, checks(2 * CHECKS_MAX + 1)))
