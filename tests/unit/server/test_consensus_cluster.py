"""What a cluster of three servers does together."""

import asyncio
import contextlib
import itertools
import re
from pathlib import Path

import msgspec
import pytest

from pyconsul.acl.builtin import MANAGEMENT_ID
from pyconsul.acl.resolver import ANONYMOUS_SECRET
from pyconsul.config.sections import RaftTiming
from pyconsul.config.setting import default
from pyconsul.errors import (
    ApplyError,
    CallerError,
    DecodeError,
    LeadershipLostError,
    NoLeaderError,
    OverloadedError,
    PyconsulError,
)
from pyconsul.model.acl import Token
from pyconsul.model.session import Session
from pyconsul.raft.messages import NORMAL, Entry, VoteRequest
from pyconsul.server.backend import ReadMode
from pyconsul.server.consensus_server import ConsensusServer
from pyconsul.server.lifecycle.bootstrapper import UNCONFIRMED
from pyconsul.server.replication import raft_loop, snapshot_policy, snapshot_sender
from pyconsul.state.fsm.commands import KVCas, KVSet, SessionCreate, encode
from pyconsul.storage.raft_storage import RaftStorage
from pyconsul.system.clock import random_uuid
from tests.kit.cluster import HOLD_SECONDS, Cluster
from tests.kit.virtual_time import block, until

pytestmark = pytest.mark.virtual_time


async def value(server: ConsensusServer, key: bytes, mode: ReadMode = ReadMode.DEFAULT) -> bytes | None:
    await server.consensus.read(mode)
    entry = server.consensus.store.kv.get(key)
    return None if entry is None else entry.value


async def test_a_server_that_was_asked_for_its_vote_is_not_bootstrapped(cluster: Cluster) -> None:
    """A vote request can reach a server before its own bootstrap. Retrying that would log an error every second."""
    server = await cluster.start(0)
    raft = server.raft
    raft.receive([msgspec.msgpack.encode(VoteRequest("other", raft.core.id, 3, 1, 1, True))])
    await until(lambda: raft.core.term == 3, "the vote")
    await cluster.start(1)
    assert (server.bootstrap.expect, server.raft.core.last_index) == (0, 0)


async def test_raft_messages_of_non_members_are_ignored(cluster: Cluster) -> None:
    await cluster.start_voters()
    server, member = cluster.running[0].raft, cluster.running[1].raft.core.id
    term = server.core.term
    for stranger in ("stranger", server.core.id):
        server.receive([msgspec.msgpack.encode(VoteRequest(stranger, server.core.id, term + 5, term + 5, 10**6, True))])
        assert server.core.term == term
    server.receive([msgspec.msgpack.encode(VoteRequest(member, "other", term + 5, term + 5, 10**6, True))])
    assert server.core.term == term
    server.receive([msgspec.msgpack.encode(VoteRequest(member, server.core.id, term + 5, term + 5, 10**6, True))])
    assert server.core.term == term + 5


@pytest.mark.parametrize("term", [2**64 - 1, 2**63 - 1, 2**62])
async def test_a_huge_term_in_a_message_does_not_break_the_cluster(cluster: Cluster, term: int) -> None:
    await cluster.start_voters()
    for server, other in itertools.pairwise([*cluster.running, cluster.running[0]]):
        forged = VoteRequest(other.raft.core.id, server.raft.core.id, term, term, term, True)
        with contextlib.suppress(DecodeError):  # which closes the connection
            server.raft.receive([msgspec.msgpack.encode(forged)])
    assert await cluster.running[0].consensus.write(KVSet(b"after", b"that")) is True
    for number in range(3):
        await cluster.stop(number)
    for number in range(3):
        await cluster.start(number)
    assert await value(cluster.running[0], b"after") == b"that"


async def test_with_bootstrap_expect_2_three_servers_all_become_voters_and_serve_reads_and_writes(
    cluster: Cluster,
) -> None:
    cluster.configure(rpc_hold_seconds=0.5)
    await cluster.start(0)
    cluster.configure(rpc_hold_seconds=HOLD_SECONDS)
    with pytest.raises(NoLeaderError, match="No cluster leader"):
        await cluster.servers[0].consensus.read(ReadMode.CONSISTENT)  # type: ignore[union-attr]
    for number in (1, 2):
        await cluster.start(number)
    await cluster.voters(3)
    for number, server in enumerate(cluster.running):
        assert await server.consensus.write(KVSet(b"k%d" % number, b"v")) is True
    for server in cluster.running:
        for mode in (ReadMode.DEFAULT, ReadMode.CONSISTENT):
            assert [await value(server, b"k%d" % number, mode) for number in range(3)] == [b"v"] * 3
    leader = await cluster.leader()
    await until(lambda: len(leader.consensus.store.catalog.nodes()) == 3, "three nodes in the catalog")
    peers, _ = await cluster.running[0].consensus.raft_configuration(stale=False)
    assert sorted(peer.node for peer in peers) == ["n0", "n1", "n2"]
    assert all(peer.voter for peer in peers)
    assert sum(peer.leader for peer in peers) == 1
    for server in cluster.running:
        assert (await server.consensus.raft_configuration(stale=False))[0] == peers


async def test_a_server_that_does_not_reply_delays_the_bootstrap_until_it_has_failed(cluster: Cluster, caplog) -> None:
    await cluster.start(0)
    await cluster.stop(0)
    core = (await cluster.start(1)).raft.core
    await cluster.start(2)
    await asyncio.sleep(300)
    assert core.last_index == 0
    assert [each.name for each in cluster.servers[1].bootstrap.silent] == ["n0"]
    assert caplog.text.count(UNCONFIRMED) in range(2, 2 * 8)
    cluster.fail(0)
    await until(lambda: core.last_index > 0, "the bootstrap", 10)
    assert {each.id for each in core.configuration.servers} == {each.config.node_id for each in cluster.running}


async def test_a_lone_server_confirms_reads_itself_until_there_is_another_voter(cluster: Cluster) -> None:
    cluster.configure(raft=default(RaftTiming), bootstrap_expect=1)
    first = await cluster.start(0)
    await until(lambda: first.consensus.read_now(ReadMode.CONSISTENT) is not None, "a read without a question")
    await cluster.start(1)
    await cluster.voters(2)
    assert first.consensus.read_now(ReadMode.CONSISTENT) is None
    assert await value(first, b"k", ReadMode.CONSISTENT) is None


async def test_a_stopped_leader_is_replaced_and_catches_up_from_a_snapshot_after_its_restart(cluster: Cluster) -> None:
    old = await cluster.start_voters()
    number, known = cluster.servers.index(old), old.raft.core.last_index
    await cluster.stop(number)
    left = cluster.running
    assert await left[0].consensus.write(KVSet(b"while", b"away")) is True
    for count in range(500):
        await left[count % 2].consensus.write(KVSet(b"key%d" % (count % 50), b"%d" % count))
    leader = await cluster.leader()
    await until(lambda: leader.raft.core.first_index > known + 1, "a log without what it lacks")
    back = await cluster.start(number)
    assert await value(back, b"while") == b"away"
    assert await value(back, b"key49") == b"499"
    await until(lambda: back.snapshots.last_index > 0, "an installed snapshot")
    assert await back.consensus.write(KVCas(b"while", b"again", 0, 0)) is False


async def test_a_few_large_writes_trigger_a_snapshot(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(snapshot_policy, "LOG_BYTES", 1 << 20)
    cluster.configure(raft=default(RaftTiming), bootstrap_expect=1)
    server = await cluster.start(0)
    for number in range(30):
        await server.consensus.write(KVSet(b"large", b"%d" % number * 50_000))
    await until(lambda: server.snapshots.last_index > 0, "a snapshot")


async def test_a_reload_changes_when_snapshots_are_taken_and_what_stays_of_the_log(cluster: Cluster) -> None:
    cluster.configure(raft=default(RaftTiming), bootstrap_expect=1)
    server = await cluster.start(0)
    timing = default(RaftTiming, snapshot_threshold=20, snapshot_interval_seconds=0.01, trailing_logs=3)
    server.configure(msgspec.structs.replace(server.config, raft=timing))
    for number in range(40):
        await server.consensus.write(KVSet(b"key", b"%d" % number))
    await until(lambda: server.snapshots.last_index > 0, "a snapshot")
    await until(lambda: len(server.raft.core.log.entries) < 40, "a shorter log")


async def test_large_writes_are_read_from_the_disk_for_a_server_that_was_away(cluster: Cluster) -> None:
    leader, away = await cluster.lose_a_follower()
    for number in range(20):
        await leader.consensus.write(KVSet(b"%d" % number, b"%d" % number * 50_000))
    log = leader.raft.core.log
    await until(
        lambda: not any(type(entry.data) is bytes and len(entry.data) > 50_000 for entry in log.entries), "room"
    )
    back = await cluster.start(away)
    assert [await value(back, b"%d" % number) for number in range(20)] == [b"%d" % n * 50_000 for n in range(20)]
    assert back.snapshots.last_index == 0


async def test_a_leader_stops_if_it_cannot_read_its_log_back(cluster: Cluster, tmp_path: Path) -> None:
    cluster.configure(raft=default(RaftTiming))
    leader, away = await cluster.lose_a_follower()
    await leader.consensus.write(KVSet(b"large", b"x" * 50_000))
    (segment,) = (tmp_path / f"n{cluster.servers.index(leader)}" / "raft").glob("*.wal")
    content = segment.read_bytes()
    with segment.open("r+b") as file:
        file.seek(content.index(b"x" * 50_000))
        file.write(b"y")
    await cluster.start(away)
    await until(lambda: len(cluster.fatal) > 0, "the end of the leader")
    assert re.search(r"wal is damaged at byte \d+: the checksum of a record is wrong", str(cluster.fatal.pop()))


async def test_a_server_stops_at_a_command_of_a_newer_version(cluster: Cluster, tmp_path: Path) -> None:
    cluster.configure(raft=default(RaftTiming), bootstrap_expect=1)
    server = await cluster.start(0)
    await server.consensus.write(KVSet(b"a", b"1"))
    await cluster.stop(0)
    storage = RaftStorage.open(tmp_path / "n0" / "raft")
    term, index = storage.recovered.hard_state.term, storage.last_index
    commands = [msgspec.msgpack.encode([200, "new"]), encode(KVSet(b"b", b"2"))]
    storage.save(None, [Entry(term, index + each, NORMAL, data) for each, data in enumerate(commands, 1)])
    storage.close()
    server = await cluster.start(0)
    await until(lambda: len(cluster.fatal) > 0, "the end of the server")
    assert re.match(rf"entry {index + 1} of the log .* start the newer version that wrote it", str(cluster.fatal.pop()))
    assert server.raft.machine.applied_index == index
    assert server.consensus.store.kv.get(b"b") is None


async def test_each_iteration_of_the_event_loop_applies_one_slice_of_the_log(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster.configure(raft=default(RaftTiming), bootstrap_expect=1)
    server = await cluster.start(0)
    await asyncio.gather(*(server.consensus.write(KVSet(b"%d" % number, b"")) for number in range(5000)))
    await cluster.stop(0)
    monkeypatch.setattr(raft_loop, "APPLY_SECONDS_MAX", -1.0)  # of one entry
    server = await cluster.start(0)
    core = server.raft.core
    applied = [core.applied_index]
    while applied[-1] < 5000:
        block(1e-5)  # or the disk would never finish
        await asyncio.sleep(0)
        applied.append(core.applied_index)
    assert applied[0] < 2500
    assert max(after - before for before, after in itertools.pairwise(applied)) == 1


async def test_all_writes_survive_a_restart_of_all_servers(cluster: Cluster) -> None:
    await cluster.start_voters()
    await asyncio.gather(*(cluster.running[n % 3].consensus.write(KVSet(b"%d" % n, b"x" * n)) for n in range(300)))
    for number in range(3):
        await cluster.stop(number)
    for number in range(3):
        await cluster.start(number)
    for server in cluster.running:
        assert [await value(server, b"%d" % n) for n in range(300)] == [b"x" * n for n in range(300)]


async def test_without_a_majority_writes_fail_and_stale_reads_go_on(cluster: Cluster) -> None:
    cluster.configure(rpc_hold_seconds=1.0)
    await cluster.start_voters()
    assert await cluster.running[0].consensus.write(KVSet(b"kept", b"v")) is True
    follower = next(server for server in cluster.running if not server.consensus.is_leader)
    assert await value(follower, b"kept") == b"v"
    for number, server in enumerate(list(cluster.servers)):
        if server is not follower:
            await cluster.stop(number)
    with pytest.raises(PyconsulError):
        await follower.consensus.write(KVSet(b"lost", b"v"))
    await until(lambda: not follower.raft.core.leader_id, "the loss to be noticed")
    with pytest.raises(NoLeaderError):
        await follower.consensus.read(ReadMode.DEFAULT)
    meta = await follower.consensus.read(ReadMode.STALE)
    assert not meta.known_leader
    assert meta.last_contact_ms > 0
    assert await value(follower, b"kept", ReadMode.STALE) == b"v"


async def test_the_last_contact_time_of_a_leader_advances_while_it_leads(cluster: Cluster) -> None:
    """Once deposed, it would otherwise report its data as older than its election."""
    for number in range(3):
        await cluster.start(number)
    raft = (await cluster.leader()).raft
    elected = raft.last_contact
    await until(lambda: raft.is_leader and raft.last_contact > elected, "the leader's last contact to advance")


@pytest.mark.gate
async def test_a_snapshot_transfer_completes_although_newer_snapshots_are_taken(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """If a newer snapshot stalled the transfer, the follower would stay behind."""
    await cluster.start_voters()
    follower = next(server for server in cluster.running if not server.consensus.is_leader)
    away, known = cluster.servers.index(follower), follower.raft.core.last_index
    await cluster.stop(away)
    leader = await cluster.leader()
    for count in range(400):
        await leader.consensus.write(KVSet(b"key%d" % count, b"x" * 1000))
    await until(lambda: leader.raft.core.first_index > known + 1, "a log without what it lacks")
    monkeypatch.setattr(snapshot_sender, "CHUNK_BYTES", 1000)  # hundreds of chunks
    back = await cluster.start(away)
    made = leader.snapshots.last_index
    written = 0
    deadline = asyncio.get_running_loop().time() + 60.0
    while back.snapshots.last_index == 0:
        assert asyncio.get_running_loop().time() < deadline, "waited 60 s for the transfer of a snapshot"
        # Many at once: a snapshot is made every 200 writes, and the transfer takes some hundred turns of the loop.
        burst = (leader.consensus.write(KVSet(b"busy", b"%d" % (written + each))) for each in range(50))
        await asyncio.gather(*burst)
        written += 50
    assert leader.snapshots.last_index > made, "no snapshot was made meanwhile, nothing was tested"
    await until(
        lambda: back.raft.core.applied_index == leader.raft.core.last_index, "the server that was away to catch up"
    )


async def test_a_leader_replaces_its_damaged_snapshot_when_a_follower_refused_it(
    cluster: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(snapshot_sender, "CHUNK_BYTES", 1000)
    leader, away = await cluster.lose_a_follower()
    count = 0
    while leader.snapshots.last_index == 0:
        count += 1
        await leader.consensus.write(KVSet(b"key%d" % count, b"x" * 100))
    (damaged,) = (tmp_path / f"n{cluster.servers.index(leader)}" / "raft" / "snapshots").glob("*.snap")
    content = bytearray(damaged.read_bytes())
    content[len(content) // 2] ^= 1
    damaged.write_bytes(content)
    back = await cluster.start(away)
    assert await value(back, b"key%d" % count) == b"x" * 100
    assert not damaged.exists()


async def test_reads_and_session_renewals_succeed_without_a_lease_after_a_failed_leadership_transfer(
    cluster: Cluster,
) -> None:
    leader = await cluster.start_voters()
    await leader.consensus.write(KVSet(b"a", b"1"))
    leader.raft.core.lease_given_up = True  # the target did not take over; its election might still come
    assert leader.consensus.read_now(ReadMode.DEFAULT) is None
    assert await value(leader, b"a") == b"1"
    session = Session(random_uuid(), "", "n0", 0, "release", "10s", None, None, [])
    await until(lambda: leader.consensus.store.catalog.node("n0") is not None, "a node for the session")
    await leader.consensus.write(SessionCreate(session))
    for server in cluster.running:
        renewed = await server.consensus.renew_session(session.id)
        assert renewed is not None
        assert renewed.id == session.id


async def test_a_write_during_a_transfer_of_leadership_waits_for_the_next_leader(cluster: Cluster) -> None:
    leader = await cluster.start_voters()
    transfer = asyncio.ensure_future(leader.operators.transfer_leadership(""))
    await until(lambda: leader.raft.core.transferring or transfer.done(), "the transfer to begin")
    written = await asyncio.gather(*(server.consensus.write(KVSet(b"a", b"1")) for server in cluster.running))
    assert written == [True] * 3
    await transfer
    assert await cluster.leader() is not leader


async def test_accepted_writes_on_a_full_disk_are_answered_and_new_ones_refused(cluster: Cluster) -> None:
    leader = await cluster.start_voters()
    for server in cluster.running:
        if server is not leader:
            await cluster.stop(cluster.servers.index(server))
    leader.raft.core.config = msgspec.structs.replace(leader.raft.core.config, check_quorum=False)
    accepted = asyncio.ensure_future(leader.consensus.write(KVSet(b"accepted", b"1")))
    log = leader.raft.core.log  # where the leader's own writes may wait, too
    await until(lambda: any(b"accepted" in entry.data for entry in log.entries[-9:]), "the write to be in the log")
    leader.raft.set_disk_full(True)
    with pytest.raises(OverloadedError, match="no space left on device: writes are refused"):
        await leader.consensus.write(KVSet(b"b", b"1"))
    with pytest.raises(LeadershipLostError, match="may still be carried out"):
        await accepted
    leader.raft.set_disk_full(False)


async def test_more_writes_than_the_queue_takes_are_refused(cluster: Cluster) -> None:
    await cluster.start(0)
    await cluster.start(1)
    leader = await cluster.leader()
    leader.raft.proposals_max = 10
    results = await asyncio.gather(
        *(leader.consensus.write(KVSet(b"%d" % number, b"")) for number in range(30)), return_exceptions=True
    )
    refused = [result for result in results if isinstance(result, OverloadedError)]
    assert 20 <= len(refused) < 30, "the leader's own writes may be among the ten"
    assert results.count(True) + len(refused) == 30
    assert str(refused[0]) == "more than 10 writes are waiting"
    assert await leader.consensus.write(KVSet(b"later", b"")) is True


async def test_the_reset_file_at_the_leader_allows_another_acl_bootstrap(cluster: Cluster) -> None:
    cluster.configure(raft=default(RaftTiming), initial_management="")
    for number in range(2):
        await cluster.start(number)
    leader = await cluster.leader()
    (follower,) = [server for server in cluster.running if server is not leader]
    acl = leader.consensus.store.acl
    await until(lambda: ANONYMOUS_SECRET in acl.tokens, "the leader to make the built-in tokens")

    first = await follower.operators.bootstrap_access(Token("a1", "s1", policies=[MANAGEMENT_ID]))
    assert first.create_index == acl.bootstrap_index > 0
    with pytest.raises(ApplyError, match=rf"no longer allowed \(reset index: {acl.bootstrap_index}\)"):
        await follower.operators.bootstrap_access(Token("a2", "s2"))

    file = leader.config.data_dir / "acl-bootstrap-reset"
    file.write_text("1\n")
    with pytest.raises(CallerError, match=rf"\(specified 1, reset index: {acl.bootstrap_index}\)"):
        await follower.operators.bootstrap_access(Token("a2", "s2"))
    file.write_text(f"{acl.bootstrap_index}\n")
    second = await follower.operators.bootstrap_access(Token("a2", "s2"))
    assert not file.exists()
    assert acl.bootstrap_index == second.create_index
    assert {"s1", "s2"} < {token.secret for token in acl.tokens.values()}


async def test_the_last_server_that_leaves_refuses_requests_at_once(cluster: Cluster) -> None:
    cluster.configure(raft=default(RaftTiming), bootstrap_expect=1)
    server = await cluster.start(0)
    await cluster.leader()
    begun = [asyncio.ensure_future(server.consensus.write(KVSet(b"%d" % number, b"x"))) for number in range(100)]
    await asyncio.sleep(0)  # all of them begin in this turn of the loop; the leader may have been writing before
    assert server.raft.is_writing
    await server.refuse_requests()
    # What has begun is written, and nothing is left that nobody would ever commit.
    assert await asyncio.gather(*begun) == [True] * 100
    assert server.raft.core.applied_index == server.raft.core.last_index
    for request in (server.consensus.write(KVSet(b"late", b"")), server.consensus.read(ReadMode.DEFAULT)):
        with pytest.raises(NoLeaderError):
            await asyncio.wait_for(request, HOLD_SECONDS / 2)
    assert await value(server, b"99", ReadMode.STALE) == b"x"


async def test_a_pending_read_fails_instead_of_hanging_when_the_last_server_leaves(cluster: Cluster) -> None:
    cluster.configure(raft=default(RaftTiming), bootstrap_expect=1)
    raft = (await cluster.start(0)).raft
    await cluster.leader()
    answers: list[bool] = []
    raft.read_index(answers.append, lease=True)
    raft.resign()
    await until(lambda: answers == [False], "the answer", 10)
