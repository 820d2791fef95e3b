"""A restore into another datacenter takes as long as it needs, while that server lives."""

import asyncio
from collections.abc import AsyncIterator
from unittest.mock import AsyncMock, Mock

import pytest

from pyconsul.errors import RpcError
from pyconsul.net.dial import Dialer
from pyconsul.rpc.federation import snapshots
from pyconsul.rpc.wire.calls import pack
from pyconsul.rpc.wire.router import WanRouter
from tests.support.seeds import seeded_random
from tests.unit.rpc.wire.wan_members import server

pytestmark = pytest.mark.virtual_time


async def archive() -> AsyncIterator[bytes]:
    yield b"archive"


@pytest.fixture
async def remote(monkeypatch: pytest.MonkeyPatch) -> tuple[WanRouter, snapshots._Connection]:
    router, connection = WanRouter("dc2", str, Dialer(), seeded_random(1)), snapshots._Connection(None, "")
    connection.connection_made(Mock(asyncio.Transport))
    router.update([server(1)])
    monkeypatch.setattr(router, "reach", AsyncMock(return_value=connection))
    return router, connection


async def test_a_remote_restore_succeeds_even_if_the_reply_takes_an_hour(
    remote: tuple[WanRouter, snapshots._Connection],
) -> None:
    router, connection = remote
    asyncio.get_running_loop().call_later(3600, connection.data_received, pack({"Error": ""}))
    assert (await snapshots.restore(router, "dc1", "", archive())).status == 200


async def test_a_remote_restore_fails_when_its_server_fails_or_leaves(
    remote: tuple[WanRouter, snapshots._Connection],
) -> None:
    router, _ = remote
    asyncio.get_running_loop().call_later(600, router.update, [server(2)])
    with pytest.raises(RpcError, match="the server has failed or left"):
        await snapshots.restore(router, "dc1", "", archive())


async def test_a_remote_restore_fails_when_tcp_times_out(remote: tuple[WanRouter, snapshots._Connection]) -> None:
    router, connection = remote
    asyncio.get_running_loop().call_later(100, connection.connection_lost, TimeoutError("timed out"))
    with pytest.raises(RpcError, match="timed out"):
        await snapshots.restore(router, "dc1", "", archive())
