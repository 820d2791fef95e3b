"""Reads share questions to the leader: those that came in one turn, and those that came while one was under way.

None of them is forgotten when a question fails.
"""

import logging
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import pytest

from pyconsul.errors import NoLeaderError, PyconsulError
from pyconsul.raft.messages import ReadState
from pyconsul.server.backend import ReadMeta, ReadMode
from pyconsul.server.consensus import Consensus
from pyconsul.server.health.own_health import ServerHealth
from pyconsul.server.replication.read_rounds import WAIT_SECONDS_MAX, ReadRounds
from pyconsul.system.clock import SystemClock
from tests.kit.virtual_time import until
from tests.support.seeds import seeded_random

pytestmark = pytest.mark.virtual_time


class Raft:
    """What Consensus sees of a RaftLoop at a follower; ``begin`` is what it does at the end of a turn."""

    def __init__(self) -> None:
        self.core = SimpleNamespace(is_alone=False, leader_id="other")
        self.is_leader = False
        self.lease_is_valid = False
        self.heard_from_leader = self.has_state = True
        self.out_of_service = ""
        self.last_contact = 0.0
        self.reads = SimpleNamespace(begun=0)
        self.waiters: list[tuple[bool, Callable[[bool], None]]] = []

    def read_index(self, done: Callable[[bool], None], lease: bool) -> None:
        self.waiters.append((lease, done))

    def begin(self) -> list[Callable[[bool], None]]:
        begun, self.waiters = self.waiters, []
        self.reads.begun += len({lease for lease, _ in begun})
        return [done for _, done in begun]


def site(hold_seconds: float = 5.0) -> tuple[Raft, Consensus, dict[str, ReadMeta | PyconsulError]]:
    raft = Raft()
    clock, logger = SystemClock(), logging.getLogger("test")
    config = SimpleNamespace(rpc_hold_seconds=hold_seconds, session_ttl_min_seconds=10.0, acl_default_policy="")
    health = ServerHealth(raft, clock, logger)
    consensus = Consensus(config, raft, health, None, None, lambda _: None, clock, seeded_random(1), logger)
    return raft, consensus, {}


def ask(consensus: Consensus, answers: dict[str, ReadMeta | PyconsulError], name: str, mode: ReadMode) -> None:
    consensus.read_then(mode, lambda answer: answers.__setitem__(name, answer))


async def test_reads_of_one_event_loop_iteration_and_consistency_mode_share_a_read_index() -> None:
    raft, consensus, answers = site()
    for name in ("a", "b"):
        ask(consensus, answers, name, ReadMode.DEFAULT)
    ask(consensus, answers, "c", ReadMode.CONSISTENT)
    assert [lease for lease, _ in raft.waiters] == [True, False]
    leased, confirmed = raft.begin()
    leased(True)
    assert list(answers) == ["a", "b"]
    confirmed(True)
    assert [type(answer) for answer in answers.values()] == [ReadMeta] * 3


async def test_a_read_that_arrives_after_a_read_index_request_was_sent_waits_for_a_new_request() -> None:
    raft, consensus, answers = site()
    ask(consensus, answers, "before", ReadMode.DEFAULT)
    [first] = raft.begin()
    ask(consensus, answers, "after", ReadMode.DEFAULT)
    assert len(raft.waiters) == 1
    first(True)
    assert list(answers) == ["before"]
    [second] = raft.begin()
    second(True)
    assert list(answers) == ["before", "after"]


async def test_reads_whose_read_index_was_refused_are_held_and_retried() -> None:
    raft, consensus, answers = site()
    for name in ("a", "b"):
        ask(consensus, answers, name, ReadMode.CONSISTENT)
    [refused] = raft.begin()
    refused(False)
    assert not answers
    consensus.held_requests.wake()
    for again in raft.begin():
        again(True)
    assert list(answers) == ["a", "b"]


async def test_a_read_right_after_a_refused_read_index_gets_a_new_request_and_is_answered() -> None:
    """Nothing has begun yet, but what waited was answered: as when the server stops and starts to refuse."""
    raft, consensus, answers = site()
    ask(consensus, answers, "a", ReadMode.DEFAULT)
    [(_, waiting)] = raft.waiters
    raft.waiters = []
    waiting(False)
    ask(consensus, answers, "b", ReadMode.DEFAULT)
    [(_, waiting)] = raft.waiters
    waiting(True)
    assert list(answers) == ["b"]


async def test_reads_end_with_an_error_when_no_leader_comes() -> None:
    raft, consensus, answers = site(hold_seconds=0.01)
    raft.core.leader_id = ""
    for mode in ReadMode:
        raft.heard_from_leader = False
        ask(consensus, answers, mode.value, mode)
    await until(lambda: len(answers) == len(ReadMode), "all answers", 10)
    assert {type(answer) for answer in answers.values()} == {NoLeaderError}


def test_a_read_fails_if_its_index_is_not_applied_in_time() -> None:
    """As at a follower whose disk is full."""
    now, answers = 0.0, []
    core: Any = SimpleNamespace(applied_index=5, read_index=lambda context, lease=False: None)
    rounds = ReadRounds(core, lambda: now, 0.05)
    for index in (9, 6):
        rounds.add(lambda good, index=index: answers.append((index, good)), lease=False)  # type: ignore[misc]
        rounds.begin()
        rounds.confirmed(ReadState(rounds.begun, index))
        now += WAIT_SECONDS_MAX * 0.6
    rounds.expire(now)
    assert answers == [(9, False)]
    core.applied_index = 6
    rounds.applied()
    assert answers == [(9, False), (6, True)]
