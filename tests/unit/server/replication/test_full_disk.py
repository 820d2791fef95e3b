"""A leader with a full disk transfers leadership, but only if a quorum has the space to elect its successor."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from functools import partial
from types import SimpleNamespace
from typing import Any

import msgspec
import pytest

from pyconsul.errors import OverloadedError, RpcError
from pyconsul.raft.config import DemoteVoter
from pyconsul.raft.messages import AppendRequest, TimeoutNow
from pyconsul.server.replication.full_disk import CALL_SECONDS_MAX, FULL_FOLLOWER, FULL_LEADER, RETRY_SECONDS, FullDisk
from pyconsul.system.tasks import Tasks
from tests.unit.server.replication.kit import LOGGER, Cluster, Server, logged, types


class Disks:
    """Gives each server a FullDisk, and carries the queries between them.

    ``asked``: the queried servers so far. ``delays``: the seconds after which a server's response arrives.
    """

    def __init__(self, cluster: Cluster) -> None:
        self.asked: list[str] = []
        self.delays: dict[str, float] = {}
        self._cluster = cluster
        self._handlers: dict[str, dict[Any, Callable[..., None]]] = {}
        pool: Any = SimpleNamespace(client=lambda to: SimpleNamespace(invoke=partial(self._invoke, to)))
        for server in cluster.servers.values():
            full_disk = FullDisk(server.raft, pool, server.path.parent, Tasks(server.failures.append), LOGGER)
            full_disk.register(SimpleNamespace(register=self._handlers.setdefault(server.id, {}).__setitem__))
            server.on_full = full_disk.changed

    async def _invoke(self, to: str, method: Any, argument: None, seconds: float) -> bool:
        server_id = self._cluster.servers[to].id
        self.asked.append(server_id)
        replies = []
        self._handlers[server_id][method](argument, lambda error, result: replies.append((error, result)))
        delay = self.delays.get(server_id, 0.0)
        await asyncio.sleep(min(delay, seconds))
        if delay > seconds:
            raise RpcError("no response", sent=True)
        [(error, result)] = replies
        assert error is None
        return msgspec.msgpack.decode(result, type=bool)


def report_full(*servers: Server, full: bool = True) -> None:
    for server in servers:
        server.call(server.on_full, full)


def successors(cluster: Cluster) -> list[str]:
    return [message.to for message in cluster.sent if type(message) is TimeoutNow]


def test_a_leader_that_cannot_append_transfers_leadership_and_catches_up_when_it_has_space(cluster: Cluster) -> None:
    leader, successor, _ = cluster.start()
    Disks(cluster)
    leader.fail_disk()
    leader.write(b"k")
    assert successors(cluster) == [successor.id], "without waiting for a tick"
    assert successor.raft.is_leader and successor.write(b"later") == [True]
    leader.mend_disk()
    cluster.until(lambda: leader.value(b"later") and not leader.raft.disk_full)


def test_the_successor_is_the_voter_with_the_longest_log_among_those_with_space(cluster: Cluster) -> None:
    leader, full, short, _, long = cluster.start("abcde")
    Disks(cluster)
    cluster.hold(lambda message: type(message) is AppendRequest and message.to in (short.id, "d"))
    assert leader.write(b"k") == [True]
    report_full(full, leader)
    assert successors(cluster) == [long.id]


@pytest.mark.parametrize(
    ("ids", "also_full", "transfers"), [("a", 0, 0), ("ab", 0, 0), ("abc", 1, 0), ("abcd", 0, 1), ("abcd", 1, 0)]
)
def test_leadership_is_transferred_only_if_the_voters_with_space_are_a_quorum(
    cluster: Cluster, ids: str, also_full: int, transfers: int
) -> None:
    leader, *followers = cluster.start(ids)
    Disks(cluster)
    report_full(*followers[:also_full], leader)
    assert (len(successors(cluster)), leader.raft.lease_is_valid) == (transfers, not transfers)


def test_a_non_voter_with_space_does_not_count_for_the_quorum(cluster: Cluster) -> None:
    leader, full, voter, non_voter = cluster.start("abcd")
    leader.call(leader.core.propose_configuration, DemoteVoter(non_voter.id))
    cluster.tick()
    disks = Disks(cluster)
    report_full(full, leader)
    assert (disks.asked, successors(cluster)) == ([full.id, voter.id], [])


def test_a_voter_that_does_not_respond_in_time_counts_as_full(cluster: Cluster) -> None:
    leader, slow, _ = cluster.start()
    Disks(cluster).delays[slow.id] = 2 * CALL_SECONDS_MAX
    report_full(leader)
    cluster.wait(3 * CALL_SECONDS_MAX)
    assert successors(cluster) == [] and types(leader.write(b"k")) == [OverloadedError]


def test_the_leader_asks_again_until_a_quorum_has_space(cluster: Cluster) -> None:
    leader, follower, _ = cluster.start()
    Disks(cluster)
    report_full(follower, leader)
    report_full(follower, full=False)
    cluster.wait(RETRY_SECONDS - 0.25)
    assert successors(cluster) == []
    cluster.wait(0.25)
    assert successors(cluster) == [follower.id]


def test_a_disk_that_fills_repeatedly_causes_one_round_of_queries_per_interval(cluster: Cluster) -> None:
    leader, follower = cluster.start("ab")
    disks = Disks(cluster)
    for full in (True, False, True, False):
        report_full(leader, full=full)
    cluster.wait(2 * RETRY_SECONDS)
    assert disks.asked == [follower.id] and leader.write(b"k") == [True]
    report_full(leader)
    assert disks.asked == [follower.id] * 2


def test_a_follower_with_a_full_disk_asks_nobody_until_it_is_elected(cluster: Cluster) -> None:
    leader, follower, other = cluster.start()
    disks = Disks(cluster)
    report_full(follower)
    assert disks.asked == []
    leader.call(leader.core.transfer_leadership, follower.id)
    cluster.wait(RETRY_SECONDS)
    assert disks.asked == [leader.id, other.id] and leader.raft.is_leader


def test_a_transfer_in_progress_is_not_replaced(cluster: Cluster) -> None:
    leader, _, chosen = cluster.start()
    disks = Disks(cluster)
    cluster.isolate(chosen)
    leader.call(leader.core.transfer_leadership, chosen.id)
    report_full(leader)
    assert disks.asked == [] and leader.core.transfer.to == chosen.id


def test_a_leader_that_has_space_again_before_the_responses_arrive_stays(cluster: Cluster) -> None:
    leader, slow, _ = cluster.start()
    Disks(cluster).delays[slow.id] = 0.5
    report_full(leader)
    report_full(leader, full=False)
    cluster.wait(RETRY_SECONDS)
    assert successors(cluster) == [] and leader.raft.is_leader


def test_a_successor_that_has_lost_its_vote_meanwhile_is_replaced_in_the_next_round(cluster: Cluster) -> None:
    leader, demoted, successor, _ = cluster.start("abcd")
    Disks(cluster).delays[demoted.id] = 0.5
    report_full(leader)
    leader.call(leader.core.propose_configuration, DemoteVoter(demoted.id))
    cluster.wait(1.0)
    assert successors(cluster) == []
    cluster.wait(RETRY_SECONDS)
    assert successors(cluster) == [successor.id]


def test_a_full_disk_is_logged_as_an_error_with_its_effect_on_the_role(
    cluster: Cluster, caplog: pytest.LogCaptureFixture
) -> None:
    leader, follower = cluster.start("ab")
    Disks(cluster)
    report_full(follower, leader)
    report_full(leader, full=False)
    assert [record.message for record in caplog.records if record.levelno == logging.ERROR] == [
        FULL_FOLLOWER,
        FULL_LEADER,
    ]
    assert logged(caplog, "no space left") == [{"below": each.path.parent} for each in (follower, leader)]
    assert len(logged(caplog, "space on the device again")) == 1
