"""No decodable message stops a core, except a second leader in one term and a contradiction of committed entries."""

import pickle
import random
from collections import Counter
from pathlib import Path
from typing import Any

import msgspec
import pytest

from pyconsul.errors import CallerError, InvariantError, LogConflictError, PeerError, RetryError
from pyconsul.raft.config import AddNonVoter, DemoteVoter, MembershipChange, RemoveServer, encode_configuration
from pyconsul.raft.core import Raft, RaftRole
from pyconsul.raft.messages import (
    CONFIG,
    NOOP,
    NORMAL,
    NUMBER_MAX,
    AnyMessage,
    AppendReply,
    AppendRequest,
    Configuration,
    Entry,
    HardState,
    PreVoteReply,
    PreVoteRequest,
    ReadIndexReply,
    ReadIndexRequest,
    Server,
    SnapshotChunk,
    SnapshotMeta,
    SnapshotReply,
    TimeoutNow,
    VoteReply,
    VoteRequest,
)
from pyconsul.storage.raft_storage import RaftStorage
from tests.support.memory_files import MemoryFiles
from tests.support.seeds import first_seed
from tests.support.soak import scaled
from tests.unit.raft.harness import Bench, log_of, members

SECRET = b"s3cr3t"
STEPS = 40
ROOT = Path("/raft")
SENDERS = ["b"] * 12 + ["c", "c", "d", "a", ""]
UNREADABLE = [SECRET, b"", b"\x91\x91\x93\xa7\xff" + SECRET + b"\xa0\xc3", b"\x92\x90" + b"\x91" * 20_000 + b"\xc0"]
"""Configurations: no array, nothing, an ID that is not UTF-8, and an unknown field that is nested too deeply."""


class Run:
    """One core in a random role, and a driver that stores its output and finishes work at random times."""

    def __init__(self, seed: int) -> None:
        self.random = source = random.Random(seed)
        self.installing: SnapshotMeta | None = None
        self.unsynced: list[Entry] = []
        self.storage = RaftStorage.open(ROOT, MemoryFiles())
        configuration = source.choice([members("a", "b", "c"), members("a", nonvoters="b"), members("b", "c")])
        log = log_of(*sorted(source.choices([2, 3, 5], k=source.randrange(8))), configuration=configuration)
        state = HardState(log[-1].term, commit=source.randint(0, len(log)))
        if source.random() < 0.15:
            log, state = [], HardState()
        self.storage.save(state, log)
        settings = {"trailing_entries": source.choice([0, 2]), "max_entries_per_append": 2}
        self.raft = Bench(log, state, pre_vote=source.random() < 0.5, **settings).raft
        self.stand()
        self.drain()

    def stand(self) -> None:
        """Goes some of the way from follower to leader."""
        raft = self.raft
        for _ in range(self.random.randrange(4)):
            if raft.role is RaftRole.FOLLOWER:
                raft.campaign()
            for voter in "bcd":
                if raft.role is RaftRole.CANDIDATE:
                    raft.step(VoteReply(voter, "a", raft.term, True))
            if raft.role is RaftRole.PRECANDIDATE and self.random.random() < 0.5:
                raft.step(PreVoteReply("b", "a", raft.term + 1, True))

    def number(self, *near: int) -> int:
        """Mostly one of these numbers, or one close to it."""
        if self.random.random() < 0.06:
            return self.random.choice([0, 1, 2**20, 2**32, NUMBER_MAX - 1, NUMBER_MAX])
        return min(max(self.random.choice(near) + self.random.choice([0] * 8 + [-2, -1, 1, 2]), 0), NUMBER_MAX)

    def index(self) -> int:
        log = self.raft.log
        return self.number(0, log.offset, log.commit, log.last_index, log.last_index, log.last_index + 3)

    def term_at(self, index: int, term: int) -> int:
        own = self.raft.log.term(index)
        return self.number(term) if own is None or self.random.random() < 0.1 else own

    def configuration(self) -> Configuration:
        ids = self.random.choices(["a", "a", "b", "c", "d", ""], k=self.random.randrange(5))
        return Configuration(tuple(Server(each, "", self.random.random() < 0.7) for each in ids))

    def entry(self, index: int, term: int) -> Entry:
        kind = self.random.choice([NORMAL, NORMAL, NOOP, CONFIG, 127])
        data = SECRET
        if kind == CONFIG:
            data = self.random.choice([*UNREADABLE, *[encode_configuration(self.configuration())] * 12])
        index = self.number(index) if self.random.random() < 0.1 else min(index, NUMBER_MAX)
        return Entry(self.term_at(index, term), index, kind, data)

    def message(self) -> AnyMessage:
        raft, source = self.raft, self.random
        term = self.number(raft.term)
        index, flag, read_round = self.index(), source.random() < 0.7, self.number(raft.rounds.newest)
        kinds = [AppendReply, SnapshotReply] if raft.role is RaftRole.LEADER else [AppendRequest, SnapshotChunk]
        kind = source.choice([*AnyMessage.__args__, *kinds * 6])  # type: ignore[attr-defined]
        sender = source.choice(SENDERS)
        if kind in (AppendRequest, SnapshotChunk) and term == raft.term and source.random() < 0.95:
            # A second leader ends the run, so most runs need to do without one.
            sender, term = ("b", term + 1) if raft.role is RaftRole.LEADER else (raft.leader_id or sender, term)
        head = (sender, "a", term)
        fields: tuple[Any, ...]
        if kind is AppendRequest:
            entries = [self.entry(index + 1 + number, term) for number in range(source.randrange(4))]
            fields = (index, self.term_at(index, term), self.index(), entries, read_round)
        elif kind is SnapshotChunk:
            meta = SnapshotMeta(index, self.term_at(index, term), self.configuration(), self.number(index, 1))
            meta = raft.incoming.meta if raft.incoming is not None and flag else meta
            offset, total = self.number(0, 0, 6), self.number(6, 6, 12)
            fields = (meta, offset, SECRET, total, offset + 6 == total or source.random() < 0.05)
        else:
            fields = {
                PreVoteRequest: (index, self.term_at(index, term)),
                PreVoteReply: (flag,),
                VoteRequest: (index, self.term_at(index, term), flag),
                VoteReply: (flag,),
                AppendReply: (flag, index, self.index(), self.number(0, term), read_round),
                SnapshotReply: (index, self.number(0, 6), flag),
                ReadIndexRequest: (read_round, flag),
                ReadIndexReply: (self.number(raft.follower_reads.number), index),
                TimeoutNow: (),
            }[kind]
        decoded: AnyMessage = msgspec.msgpack.decode(msgspec.msgpack.encode(kind(*head, *fields)), type=AnyMessage)
        return decoded

    def drain(self) -> None:
        while (ready := self.raft.ready()) is not None:
            msgspec.msgpack.encode(ready.messages + ready.messages_after_sync)
            self.storage.save(ready.hard_state, ready.entries)
            self.unsynced += ready.entries[-1:]
            if ready.committed:
                self.raft.applied(ready.committed[-1].index)
            if ready.snapshot_chunk is not None and ready.snapshot_chunk.done:
                self.installing = ready.snapshot_chunk.meta

    def work(self) -> None:
        """Something that the driver or a client does between two messages."""
        raft, source = self.raft, self.random
        action = source.randrange(10)
        if action == 0:
            for _ in range(source.choice([1, 1, 25])):
                raft.tick()
        elif action == 1:
            raft.read_index(1, source.random() < 0.5)
        elif action == 2 and raft.role is RaftRole.LEADER:
            self.lead()
        elif action == 2:
            self.stand()
        elif action == 3 and raft.applied_index and self.installing is None:
            raft.compact(raft.snapshot_saved(raft.snapshot_meta(raft.applied_index)))
        elif action in (4, 5) and self.installing is not None:
            meta, self.installing = self.installing, None
            if source.random() < 0.2:
                raft.snapshot_failed(meta)
            elif not raft.snapshot_installed(meta):
                self.storage._wal.reset(meta.index, meta.term)
        elif action > 5:
            while self.unsynced:
                last = self.unsynced.pop(0)
                raft.persisted(last.index, last.term)

    def lead(self) -> None:
        changes: list[MembershipChange] = [AddNonVoter("d", ""), DemoteVoter("c"), RemoveServer("a"), RemoveServer("b")]
        action = self.random.randrange(4)
        try:
            if action == 0:
                self.raft.propose_configuration(self.random.choice(changes), lambda voters: None)
            elif action == 1:
                self.raft.transfer_leadership(None)
            else:
                self.raft.propose([SECRET])
        except RetryError, CallerError:
            return  # an ordinary refusal of a client's request

    def step(self) -> str:
        """Steps the core with one message. Returns the outcome; raises what stops the server."""
        message = self.message()
        before = state_of(self.raft)
        try:
            self.raft.step(message)
        except PeerError as error:
            assert state_of(self.raft) == before, message
            assert SECRET.decode() not in str(error)
            return "refused"
        if self.random.random() < 0.7:  # else several messages share one Ready
            self.drain()
            self.work()
            self.drain()
        return "accepted"


def state_of(raft: Raft) -> bytes:
    return pickle.dumps({name: value for name, value in vars(raft).items() if name != "random"})


def outcomes_of(seeds: range) -> Counter[tuple[RaftRole, str]]:
    outcomes: Counter[tuple[RaftRole, str]] = Counter()
    for seed in seeds:
        run = Run(seed)
        role = run.raft.role
        try:
            for _ in range(STEPS):
                role = run.raft.role
                outcomes[role, run.step()] += 1
        except Exception as error:
            second_leader = isinstance(error, InvariantError) and str(error).startswith("two leaders in one term")
            if not (second_leader or isinstance(error, LogConflictError)) or SECRET.decode() in str(error):
                error.add_note(f"Run({seed})")
                raise
            outcomes[role, "second leader" if second_leader else "conflict"] += 1
    return outcomes


@pytest.mark.parametrize(
    "runs",
    [
        pytest.param(300, marks=pytest.mark.gate),
        pytest.param(1500, marks=pytest.mark.slow),
        pytest.param(1500 + scaled(8500), marks=pytest.mark.soak),
    ],
)
def test_a_random_message_stops_raft_only_for_a_second_leader_or_a_conflict_with_committed_entries(runs: int) -> None:
    first = first_seed()
    outcomes = outcomes_of(range(first, first + runs))
    assert all(outcomes[role, outcome] for role in RaftRole for outcome in ("accepted", "refused"))
    assert {outcome for _, outcome in outcomes} == {"accepted", "refused", "conflict", "second leader"}
