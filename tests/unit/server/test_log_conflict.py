"""Whole servers after ``peers.json``: the one whose log is longer than the new leader's starts last."""

import asyncio
import json
from pathlib import Path

import msgspec
import pytest

from pyconsul.config.sections import RaftTiming
from pyconsul.config.setting import default
from pyconsul.errors import LogConflictError
from pyconsul.raft.messages import NOOP, NORMAL, AppendRequest, Entry, HardState
from pyconsul.server.backend import ReadMode
from pyconsul.state.fsm.commands import KVSet, encode
from pyconsul.storage.raft_storage import RaftStorage
from tests.kit.cluster import Cluster
from tests.kit.virtual_time import until

pytestmark = pytest.mark.virtual_time


LATE = 2
UNCONFIRMED = 50


async def prepare_recovery(cluster: Cluster, root: Path, later_terms: int) -> None:
    """Three stopped servers with ``peers.json``. ``LATE`` has further entries, of a term so much later."""
    cluster.configure(bootstrap_expect=3, raft=default(RaftTiming))
    await cluster.start_voters()
    peers = [
        {"id": each.id, "address": each.address} for each in (await cluster.leader()).raft.core.configuration.servers
    ]
    for number in range(3):
        await cluster.stop(number)
        (root / f"n{number}" / "raft" / "peers.json").write_text(json.dumps(peers))
    storage = RaftStorage.open(root / f"n{LATE}" / "raft")
    term, last = storage.recovered.hard_state.term + later_terms, storage.last_index
    command = encode(KVSet(b"unconfirmed", b""))
    storage.save(HardState(term), [Entry(term, last + 1 + each, NORMAL, command) for each in range(UNCONFIRMED)])
    storage.close()


@pytest.mark.gate
@pytest.mark.parametrize("writes", [1, 2 * UNCONFIRMED], ids=["shorter log at the leader", "longer log at the leader"])
@pytest.mark.parametrize("later_terms", [0, 1, 5])
async def test_a_late_recovered_server_with_a_conflicting_log_stops_until_its_log_is_moved_away(
    cluster: Cluster, tmp_path: Path, writes: int, later_terms: int
) -> None:
    await prepare_recovery(cluster, tmp_path, later_terms)
    for number in range(LATE):
        await cluster.start(number)
    leader = await cluster.leader()
    for _ in range(writes):
        await leader.consensus.write(KVSet(b"after", b""))
    for _ in range(2):
        late = await cluster.start(LATE)
        reads = [asyncio.ensure_future(late.consensus.read(mode)) for mode in ReadMode]
        await until(lambda: bool(cluster.fatal), "the stop")
        assert isinstance(cluster.fatal.pop(), LogConflictError)
        await cluster.stop(LATE)
        for read in reads:
            read.cancel()
        assert all(isinstance(each, BaseException) for each in await asyncio.gather(*reads, return_exceptions=True))
    folder = tmp_path / f"n{LATE}" / "raft"
    folder.rename(folder.with_name("away"))
    late = await cluster.start(LATE)
    await late.consensus.read(ReadMode.CONSISTENT)
    assert late.consensus.store.kv.get(b"after") is not None
    assert late.consensus.store.kv.get(b"unconfirmed") is None


async def test_a_heartbeat_does_not_allow_stale_reads_of_a_recovered_log(cluster: Cluster, tmp_path: Path) -> None:
    await prepare_recovery(cluster, tmp_path, 0)
    late = await cluster.start(LATE)
    core = late.raft.core
    leader, term = next(voter for voter in core.voters if voter != core.id), core.term + 1
    late.raft.receive([msgspec.msgpack.encode(AppendRequest(leader, core.id, term, 0, 0, 0, []))])
    assert late.consensus.read_now(ReadMode.STALE) is None
    noop = Entry(term, core.last_index + 1, NOOP, b"")
    continued = AppendRequest(leader, core.id, term, core.last_index, core.last_term, 0, [noop])
    late.raft.receive([msgspec.msgpack.encode(continued)])
    assert late.consensus.read_now(ReadMode.STALE) is not None
    await cluster.stop(LATE)
