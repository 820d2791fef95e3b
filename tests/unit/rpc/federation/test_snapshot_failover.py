"""A server of another datacenter that fails to give a snapshot is not asked first again."""

import asyncio

import pytest

from pyconsul.errors import PyconsulError
from pyconsul.net.dial import Dialer
from pyconsul.rpc.federation import snapshots
from pyconsul.rpc.wire.calls import pack
from pyconsul.rpc.wire.router import WanRouter
from pyconsul.server.backend import ReadMode
from tests.support.seeds import seeded_random
from tests.unit.rpc.wire.wan_members import server

pytestmark = pytest.mark.storage


@pytest.mark.parametrize(
    ("reply", "moves_on"),
    [(pack({"Error": "No cluster leader"}), True), (b"", True), (pack({"Error": "Permission denied"}), False)],
    ids=["no leader", "no reply", "denied"],
)
async def test_a_failed_save_switches_servers_on_no_leader_or_no_reply_but_not_on_denial(
    reply: bytes, moves_on: bool
) -> None:
    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.read()
        writer.write(reply)
        writer.close()

    router = WanRouter("dc2", str, Dialer(), seeded_random(1))
    async with await asyncio.start_server(answer, "127.0.0.1", 0) as listener:
        first, second = server(listener.sockets[0].getsockname()[1]), server(1)
        router.update([first])
        router.update([first, second])
        with pytest.raises(PyconsulError):
            await snapshots.save(router, "dc1", "", ReadMode.DEFAULT)
    assert router.servers("dc1").current == (second if moves_on else first)
