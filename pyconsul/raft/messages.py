"""The data types of the Raft core: log entries, messages between servers, and the work that it gives its driver.

Messages are sent as tagged msgpack arrays. Tags are never reused; new fields are added at the end, with defaults.
"""

from typing import TYPE_CHECKING, Annotated, Protocol, Union

import msgspec

from pyconsul.raft.role import RaftRole

NUMBER_MAX = 1 << 62
"""The largest term, index or size that a received message may contain.

It is half of what the network and disk formats can hold, so incrementing never overflows. No real cluster gets this
far.
"""

Number = Annotated[int, msgspec.Meta(ge=0, le=NUMBER_MAX)]
ServerId = Annotated[str, msgspec.Meta(max_length=256)]

# Kinds of log entries.
NORMAL = 0  # The entry's data is a command of the application.
NOOP = 1  # Each new leader writes one to commit the entries of earlier terms. It can also mark a log position.
CONFIG = 2  # The entry's data is a serialized Configuration.


if TYPE_CHECKING:

    class Data(Protocol):
        """The payload of a log entry: bytes, or an object that reads them from disk when passed to ``bytes()``."""

        def __len__(self) -> int: ...

        def __bytes__(self) -> bytes: ...

else:
    Data = bytes  # At run time, msgspec needs a concrete type into which to parse an entry's data.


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
"""The term and index of a log's last entry. Of two positions, the greater belongs to the more up-to-date log."""

NOTHING: Position = (0, 0)
ANYTHING: Position = (NUMBER_MAX, NUMBER_MAX)


class HardState(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """The state that must be on disk before other servers may rely on it: term, vote and known commit index.

    ``vote`` is empty if this server has not voted in the term. ``forgotten`` is the log position up to which this
    server may have acknowledged entries before it lost its disk. It is ``NOTHING`` once the server has caught up.
    """

    term: int = 0
    vote: str = ""
    commit: int = 0
    forgotten: Position = NOTHING


class SnapshotMeta(msgspec.Struct, array_like=True, frozen=True):
    """The metadata of a snapshot: the index and term of its last entry, and the configuration in force there."""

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
    transfer: bool = False  # True in a leadership transfer: voters may vote although the current leader is alive.


class VoteReply(Message, frozen=True, gc=False, tag=4):
    granted: bool


class AppendRequest(Message, frozen=True, gc=False, tag=5):
    """Raft's AppendEntries request. Without entries it is a heartbeat. The reply echoes ``read_round``."""

    prev_index: Number
    prev_term: Number
    commit: Number
    entries: list[Entry]
    read_round: Number = 0


class AppendReply(Message, frozen=True, gc=False, tag=6):
    """A follower's response to AppendEntries.

    After a success, ``match`` is the last index that the follower is known to have stored. After a failure,
    ``conflict_index`` and ``conflict_term`` say where the leader should try next (Raft dissertation, section 3.5).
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
    """A follower's response to a snapshot chunk.

    ``next_offset`` is the offset of the chunk to send next; 0 restarts the transfer. ``installed`` says that the whole
    snapshot is stored and restored.
    """

    index: Number
    next_offset: Number
    installed: bool


class ReadIndexRequest(Message, frozen=True, gc=False, tag=9):
    """A follower's request for the index that it must apply before it serves a read.

    The reply echoes ``context``. With ``lease``, the leader may rely on its lease instead of asking a quorum.
    """

    context: Number
    lease: bool = False


class ReadIndexReply(Message, frozen=True, gc=False, tag=10):
    """The response to a ReadIndexRequest.

    An ``index`` of 0 is a refusal: the sender is not the leader of the request's term, or has too many pending reads.
    """

    context: Number
    index: Number


class TimeoutNow(Message, frozen=True, gc=False, tag=11):
    """The message that transfers leadership: its receiver starts an election at once."""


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
    """The result of ``read_index(context)``: the read may be served once ``index`` is applied. 0 means refused."""

    context: int
    index: int


class ChunkRequest(msgspec.Struct, frozen=True):
    """A request to the driver to read the snapshot ``index`` at ``offset``, and send a SnapshotChunk to ``to``.

    If the driver no longer has that snapshot, it sends the newest one from offset 0.
    """

    to: str
    term: int
    index: int
    offset: int


class SoftState(msgspec.Struct, frozen=True):
    """A server's role and the ID of its leader (empty if unknown). Neither is stored on disk."""

    role: RaftRole
    leader: str


class Ready(msgspec.Struct):
    """A batch of work that the Raft core hands to its driver, to be done in this order:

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
