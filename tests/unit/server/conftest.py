"""Unless a test is on virtual time, it has the event loop that servers run on."""

import asyncio
from collections.abc import AsyncIterator, Callable, Mapping
from pathlib import Path

import pytest
import uvloop

from pyconsul.config.sections import RaftTiming
from pyconsul.config.setting import default
from tests.kit.cluster import Cluster

SMALL = default(RaftTiming, snapshot_threshold=200, snapshot_interval_seconds=0.0, trailing_logs=10)


def pytest_asyncio_loop_factories(
    config: pytest.Config, item: pytest.Item
) -> Mapping[str, Callable[[], asyncio.AbstractEventLoop]]:
    return {"uvloop": uvloop.new_event_loop}


@pytest.fixture
async def cluster(tmp_path: Path) -> AsyncIterator[Cluster]:
    async with Cluster(tmp_path, raft=SMALL) as cluster:
        yield cluster


def pytest_itemcollected(item: pytest.Item) -> None:
    item.add_marker(pytest.mark.consensus)
