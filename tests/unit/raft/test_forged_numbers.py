"""Whatever numbers a message has, what follows from it fits on the network and the disk."""

from collections.abc import Iterator
from typing import Any

import msgspec
import pytest

from pyconsul.errors import InvariantError, PeerError
from pyconsul.raft.messages import (
    AnyMessage,
    AppendReply,
    AppendRequest,
    PreVoteReply,
    PreVoteRequest,
    ReadIndexReply,
    ReadIndexRequest,
    SnapshotChunk,
    SnapshotMeta,
    SnapshotReply,
    TimeoutNow,
    VoteReply,
    VoteRequest,
)
from pyconsul.storage.segment import SegmentHeader, encode_batch
from tests.unit.raft.harness import Bench, entry, members

HEADER = SegmentHeader(1, 1, 1, bytes(16))
MESSAGES = [
    PreVoteRequest("b", "a", 1, 1, 1),
    PreVoteReply("b", "a", 1, True),
    VoteRequest("b", "a", 1, 1, 1, True),
    VoteReply("b", "a", 1, True),
    AppendRequest("b", "a", 1, 1, 1, 1, [entry(1, 2), entry(1, 3)], 1),
    AppendReply("b", "a", 1, True, 1, 1, 1, 1),
    AppendReply("b", "a", 1, False, 1, 1, 1, 1),
    SnapshotChunk("b", "a", 1, SnapshotMeta(1, 1, members("a", "b", "c"), 1), 0, b"", 0, True),
    SnapshotReply("b", "a", 1, 1, 1, True),
    SnapshotReply("b", "a", 1, 1, 1, False),
    ReadIndexRequest("b", "a", 1, 1, True),
    ReadIndexReply("b", "a", 1, 1, 1),
    TimeoutNow("b", "a", 1),
]
NUMBERS = [0, 2, 3, 2**20, 2**31, 2**32, 2**61, 2**62 - 1, 2**62, 2**62 + 1, 2**63 - 1, 2**64 - 1, -1, -(2**63)]


def forged(value: Any, number: int) -> Iterator[Any]:
    """The value with each of its numbers replaced in turn, and with all of them."""
    if type(value) is int:
        yield number
    elif isinstance(value, list):
        ways = [list(forged(each, number)) for each in value]
        for position, changed in enumerate(ways):
            yield from ([*value[:position], each, *value[position + 1 :]] for each in changed)
        yield [changed[-1] if changed else each for each, changed in zip(value, ways, strict=True)]


@pytest.mark.parametrize("leads", [False, True])
@pytest.mark.parametrize("number", NUMBERS)
def test_extreme_numbers_in_a_message_never_yield_unencodable_messages_or_state(number: int, leads: bool) -> None:
    for template in MESSAGES:
        tag, *fields = msgspec.msgpack.decode(msgspec.msgpack.encode(template))
        for changed in forged(fields, number):
            bench = Bench(pre_vote=False)
            bench = bench.lead() if leads else bench.elapse()
            try:
                message = msgspec.msgpack.decode(msgspec.msgpack.encode([tag, *changed]), type=AnyMessage)
                bench.raft.step(message)
            except msgspec.ValidationError, PeerError:
                continue
            except InvariantError:  # it claims to lead beside the leader, or takes back what is committed
                continue
            bench.drain().tick(40).drain()
            for sent in bench.sent + bench.sent_after_sync:
                msgspec.msgpack.encode(sent)
            for state in bench.states:
                encode_batch(HEADER, 1, 0, hard_state=state, entries=bench.entries)
