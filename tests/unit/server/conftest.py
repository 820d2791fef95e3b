"""Servers are tested on the event loop that they run on."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Mapping
from pathlib import Path

import pytest
import uvloop

from pyconsul.config.sections import RaftTiming
from pyconsul.config.setting import default
from tests.unit.server.small_cluster import Cluster

SMALL = default(RaftTiming, snapshot_threshold=200, snapshot_interval_seconds=0.0, trailing_logs=10)


def pytest_asyncio_loop_factories(
    config: pytest.Config, item: pytest.Item
) -> Mapping[str, Callable[[], asyncio.AbstractEventLoop]]:
    return {"uvloop": uvloop.new_event_loop}


@pytest.fixture
async def cluster(tmp_path: Path) -> AsyncIterator[Cluster]:
    cluster = Cluster(tmp_path, 3, 2, raft=SMALL)
    yield cluster
    for server in cluster.running:
        await server.stop()
    assert cluster.fatal == []
