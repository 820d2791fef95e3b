"""The data types of the Raft core: log entries, messages between servers, and the work that it gives its driver.

Messages are sent as tagged msgpack arrays. Tags are never reused; new fields are added at the end, with defaults.
"""

from typing import TYPE_CHECKING, Annotated, Protocol, Union

import msgspec

from pyconsul.raft.role import RaftRole

NUMBER_MAX = 1 << 62
"""Larger terms, indexes and sizes are rejected on decoding: half of what network and disk can hold, so that
incrementing never overflows. No real cluster gets this far.
"""

Number = Annotated[int, msgspec.Meta(ge=0, le=NUMBER_MAX)]
ServerId = Annotated[str, msgspec.Meta(max_length=256)]

# Kinds of log entries.
NORMAL = 0  # data is a command of the application
NOOP = 1  # written by each new leader, to commit what earlier terms left; also marks a position in the log
CONFIG = 2  # data is an encoded Configuration


if TYPE_CHECKING:

    class Data(Protocol):
        """Bytes, or something that reads them from the disk: ``bytes`` of either gives them."""

        def __len__(self) -> int: ...

        def __bytes__(self) -> bytes: ...

else:
    Data = bytes  # what a message is read as


class Entry(msgspec.Struct, array_like=True, gc=False, frozen=True):
    """A log entry. ``data`` is encoded once and shared by log, disk and network."""

    term: Number
    index: Number
    kind: Annotated[int, msgspec.Meta(ge=0, le=127)]
    data: Data


class Server(msgspec.Struct, array_like=True, frozen=True):
    """A member of the cluster. ``id``: its node ID. ``address``: host:port of its server port."""

    id: ServerId
    address: str
    voter: bool


class Configuration(msgspec.Struct, array_like=True, frozen=True):
    servers: tuple[Server, ...] = ()

    def has(self, id_: str) -> bool:
        return any(each.id == id_ for each in self.servers)


Position = tuple[int, int]
"""Where a log ends: the term and index of an entry. The greater one of two belongs to the more complete log."""

NOTHING: Position = (0, 0)
ANYTHING: Position = (NUMBER_MAX, NUMBER_MAX)


class HardState(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """What must be on disk before other servers may rely on it: term, vote (empty: none) and known commit index.

    ``forgotten``: the log position that this server may have acknowledged before it lost its disk, until it catches up.
    """

    term: int = 0
    vote: str = ""
    commit: int = 0
    forgotten: Position = NOTHING


class SnapshotMeta(msgspec.Struct, array_like=True, frozen=True):
    """What a snapshot contains: all entries up to ``index``, the last one's ``term``, and the configuration then in
    force.
    """

    index: Number
    term: Number
    configuration: Configuration
    configuration_index: Number = 0


class Message(msgspec.Struct, array_like=True, frozen=True, gc=False, kw_only=False):
    """The base class of messages. ``sender`` and ``to`` are server IDs."""

    sender: ServerId
    to: ServerId
    term: Number


class PreVoteRequest(Message, frozen=True, gc=False, tag=1):
    last_index: Number
    last_term: Number


class PreVoteReply(Message, frozen=True, gc=False, tag=2):
    granted: bool


class VoteRequest(Message, frozen=True, gc=False, tag=3):
    last_index: Number
    last_term: Number
    transfer: bool = False  # leadership transfer: the lease of the present leader does not protect it


class VoteReply(Message, frozen=True, gc=False, tag=4):
    granted: bool


class AppendRequest(Message, frozen=True, gc=False, tag=5):
    """AppendEntries. Without entries it is a heartbeat. ``read_round`` is repeated in the reply."""

    prev_index: Number
    prev_term: Number
    commit: Number
    entries: list[Entry]
    read_round: Number = 0


class AppendReply(Message, frozen=True, gc=False, tag=6):
    """``match``: after success, the last index known to be stored.

    ``conflict_index``, ``conflict_term``: after a failure, where the leader should try next (Raft dissertation, section
    3.5).
    """

    success: bool
    match: Number
    conflict_index: Number = 0
    conflict_term: Number = 0
    read_round: Number = 0


class SnapshotChunk(Message, frozen=True, gc=False, tag=7):
    """A chunk of InstallSnapshot. The driver fills in ``data`` from disk. ``total``: the snapshot's size in bytes."""

    meta: SnapshotMeta
    offset: Number
    data: bytes
    total: Number
    done: bool


class SnapshotReply(Message, frozen=True, gc=False, tag=8):
    """``next_offset``: the next chunk to send; 0 starts again. ``installed``: the snapshot is stored and restored."""

    index: Number
    next_offset: Number
    installed: bool


class ReadIndexRequest(Message, frozen=True, gc=False, tag=9):
    """A follower asks for a read index. ``context`` is repeated in the reply. ``lease``: the leader's lease is
    enough.
    """

    context: Number
    lease: bool = False


class ReadIndexReply(Message, frozen=True, gc=False, tag=10):
    """``index`` 0: refused, because the sender is not the leader or not ready yet."""

    context: Number
    index: Number


class TimeoutNow(Message, frozen=True, gc=False, tag=11):
    """Transfers leadership: the receiver starts an election at once."""


AnyMessage = Union[  # noqa: UP007
    PreVoteRequest,
    PreVoteReply,
    VoteRequest,
    VoteReply,
    AppendRequest,
    AppendReply,
    SnapshotChunk,
    SnapshotReply,
    ReadIndexRequest,
    ReadIndexReply,
    TimeoutNow,
]


class ReadState(msgspec.Struct, frozen=True):
    """The answer to ``read_index(context)``: the read is allowed once ``index`` is applied. ``index`` 0: refused."""

    context: int
    index: int


class ChunkRequest(msgspec.Struct, frozen=True):
    """Asks the driver to read the newest snapshot at ``offset`` and send it to ``to`` as a SnapshotChunk.

    If the newest snapshot is not the one at ``index``, the driver starts with the newest one at offset 0.
    """

    to: str
    term: int
    index: int
    offset: int


class SoftState(msgspec.Struct, frozen=True):
    """Role and leader ID (empty if unknown). Not stored on disk."""

    role: RaftRole
    leader: str


class Ready(msgspec.Struct):
    """Work for the driver, in this order:

    1. Send ``messages``. This may happen at once: the leader replicates while its own disk syncs.
    2. Store ``hard_state`` (if not None) and ``entries`` with one sync. New entries replace stored ones: first cut the
       stored log at ``entries[0].index``. After a snapshot was installed, there may be a gap up to the first entry
       after it. If there is a ``snapshot_chunk``, store its data at its offset; offset 0 starts a new snapshot. When it
       is ``done``, verify and install the snapshot, restore the state machine, and call ``snapshot_installed`` (or
       ``snapshot_failed``). Until then, ``committed`` is empty.
    3. When all of that is on disk, including everything from earlier Readies, send ``messages_after_sync`` and call
       ``core.persisted(index, term)`` with the last of ``entries``, if there are any. Several Readies may share one
       sync: then call ``persisted`` for each of them, in order.
    4. Apply the ``committed`` entries in order, then call ``core.applied(index)``. This need not wait for step 3,
       because a majority has these entries.
    5. ``read_states`` answer earlier calls of ``read_index``. ``chunk_requests`` ask for parts of a snapshot to be
       sent.

    ``soft`` reports a change of role or leader; None: no change.
    """

    messages: list[AnyMessage]
    messages_after_sync: list[AnyMessage]
    hard_state: HardState | None
    entries: list[Entry]
    committed: list[Entry]
    read_states: list[ReadState]
    chunk_requests: list[ChunkRequest]
    snapshot_chunk: SnapshotChunk | None
    soft: SoftState | None
