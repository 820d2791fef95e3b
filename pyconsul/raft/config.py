"""The settings of the Raft core, and the changes to the cluster's membership, which Raft calls its configuration."""

from collections.abc import Iterable

import msgspec

from pyconsul.errors import CallerError, ConfigError, DecodeError
from pyconsul.raft.messages import CONFIG, Configuration, Entry, Server
from pyconsul.system.invariant import invariant


class RaftConfig(msgspec.Struct, frozen=True, kw_only=True):
    """The timeouts and limits of one server's Raft core.

    All times are in ticks; the driver decides how long a tick is. Inconsistent values raise ConfigError.

    - ``election_ticks``: the shortest election timeout. A timeout is drawn from [election_ticks, 2 * election_ticks),
      and lengthened after failed elections. Only the first one after ``Raft.bootstrap`` can be shorter.
    - ``heartbeat_ticks``: the interval between a leader's regular heartbeats.
    - ``lease_margin_ticks``: how much shorter than the election timeout the leader's lease is, besides one tick of
      rounding. It allows for clocks that run at different speeds.
    - ``max_inflight``, ``max_inflight_bytes``: how many append messages, and how much data in them, one follower may
      have unanswered. The last message may exceed the limit of bytes.
    - ``max_uncommitted_bytes``: how much proposed data may wait for its commit before ``propose`` refuses more.
    - ``max_pending_reads``: how many read requests may wait for their index before more are refused.
    - ``max_committed_entries``: entries in one ``Ready.committed``, so that each step of applying is short.
    - ``chunk_timeout_ticks``: after this time an unanswered part of a snapshot is sent again, provided that the
      leader has had contact with the follower meanwhile.
    - ``trailing_entries``, ``trailing_bytes``: how much of the log is kept behind a snapshot, so that slow followers
      rarely need the snapshot.
    """

    id: str
    election_ticks: int = 10
    heartbeat_ticks: int = 1
    lease_margin_ticks: int = 2
    max_entries_per_append: int = 512
    max_bytes_per_append: int = 1 << 20
    max_inflight: int = 32
    max_inflight_bytes: int = 8 << 20
    max_uncommitted_bytes: int = 64 << 20
    max_pending_reads: int = 65536
    max_committed_entries: int = 2048
    chunk_timeout_ticks: int = 10
    trailing_entries: int = 10240
    trailing_bytes: int = 32 << 20
    pre_vote: bool = True
    check_quorum: bool = True

    def __post_init__(self) -> None:
        if not self.id:
            raise ConfigError("raft: the server's id is empty")
        limits = (
            "heartbeat_ticks", "max_entries_per_append", "max_bytes_per_append", "max_inflight",
            "max_inflight_bytes", "max_uncommitted_bytes", "max_pending_reads", "max_committed_entries",
            "chunk_timeout_ticks",
        )  # fmt: skip
        for name in limits:
            if getattr(self, name) < 1:
                raise ConfigError(f"raft: {name} must be at least 1, not {getattr(self, name)}")
        if min(self.trailing_entries, self.trailing_bytes, self.lease_margin_ticks) < 0:
            raise ConfigError("raft: trailing_entries, trailing_bytes and lease_margin_ticks must not be negative")
        if self.lease_ticks <= self.heartbeat_ticks:
            raise ConfigError(
                f"raft: an election timeout of {self.election_ticks} ticks leaves no lease beyond heartbeats every "
                f"{self.heartbeat_ticks} ticks and a margin of {self.lease_margin_ticks}"
            )

    @property
    def lease_ticks(self) -> int:
        """The length of the leader's lease, counted from the start of a heartbeat round that a quorum has confirmed.

        A follower may start to count just before a tick, hence one tick less than its election timeout even with equal
        clocks.
        """
        return self.election_ticks - 1 - self.lease_margin_ticks


class AddVoter(msgspec.Struct, frozen=True):
    """A membership change that adds a voter, promotes a non-voter, or updates a voter's address."""

    id: str
    address: str


class AddNonVoter(msgspec.Struct, frozen=True):
    """A membership change that adds a server which receives entries but has no vote.

    If the server is a voter already, it keeps its vote and gets the new address.
    """

    id: str
    address: str


class DemoteVoter(msgspec.Struct, frozen=True):
    """A membership change that makes a voter a non-voter. It has no effect on an unknown server."""

    id: str


class RemoveServer(msgspec.Struct, frozen=True):
    """A membership change that removes a server. It has no effect on an unknown server."""

    id: str


MembershipChange = AddVoter | AddNonVoter | DemoteVoter | RemoveServer


def changed(configuration: Configuration, change: MembershipChange) -> Configuration:
    """Returns the configuration after a change to one server. Raises CallerError if no voter would be left."""
    servers: list[Server] = []
    known = False
    for server in configuration.servers:
        if server.id != change.id:
            servers.append(server)
            continue
        known = True
        if isinstance(change, AddVoter):
            servers.append(Server(server.id, change.address, True))
        elif isinstance(change, AddNonVoter):
            servers.append(Server(server.id, change.address, server.voter))
        elif isinstance(change, DemoteVoter):
            servers.append(Server(server.id, server.address, False))
    if not known and isinstance(change, AddVoter | AddNonVoter):
        servers.append(Server(change.id, change.address, isinstance(change, AddVoter)))
    if not any(server.voter for server in servers):
        raise CallerError("need at least one voter in the Raft configuration")
    return Configuration(tuple(servers))


def checked(configuration: Configuration) -> Configuration:
    """Validates a bootstrap configuration, and returns it sorted so that all servers write the same entry.

    Raises CallerError if an ID is empty or repeated, or if there is no voter.
    """
    servers = tuple(sorted(configuration.servers, key=lambda server: server.id))
    ids = [server.id for server in servers]
    if not all(ids) or len(set(ids)) != len(ids):
        raise CallerError("a Raft configuration needs a distinct id for each server")
    if not any(server.voter for server in servers):
        raise CallerError("need at least one voter in the Raft configuration")
    return Configuration(servers)


_encoder = msgspec.msgpack.Encoder()
_decoder = msgspec.msgpack.Decoder(Configuration)


def encode_configuration(configuration: Configuration) -> bytes:
    """Serializes a configuration as the data of a CONFIG entry."""
    return _encoder.encode(configuration)


def decode_configuration(data: bytes) -> Configuration:
    """Parses the data of a CONFIG entry. Raises DecodeError."""
    try:
        return _decoder.decode(data)
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise DecodeError(f"a Raft configuration entry cannot be read: {error}") from error


def configurations_in(entries: Iterable[Entry]) -> list[tuple[int, Configuration]]:
    """Returns the index and the configuration of each CONFIG entry. Raises DecodeError."""
    return [(entry.index, decode_configuration(bytes(entry.data))) for entry in entries if entry.kind == CONFIG]


class Configurations:
    """The history of the cluster's membership: the snapshot's configuration, followed by those in the log.

    The newest one is in force as soon as it is appended (Raft dissertation, section 4.1). The older ones are needed
    when the log is truncated, and for snapshots at earlier indexes.
    """

    __slots__ = ("_history",)

    def __init__(self, index: int, configuration: Configuration) -> None:
        self._history: list[tuple[int, Configuration]] = [(index, configuration)]

    @property
    def index(self) -> int:
        return self._history[-1][0]

    @property
    def latest(self) -> Configuration:
        return self._history[-1][1]

    @property
    def before(self) -> Configuration:
        """The previous configuration; the latest one if no other is known."""
        return self._history[-2 if len(self._history) > 1 else -1][1]

    def at(self, index: int) -> tuple[int, Configuration]:
        """Returns the configuration in force at a log index, preceded by the index of the entry that introduced it."""
        for item in reversed(self._history):
            if item[0] <= index:
                return item
        invariant(False, "no configuration is known that far back", index=index, oldest=self._history[0][0])
        raise AssertionError

    def append(self, index: int, configuration: Configuration) -> None:
        invariant(index > self.index, "configurations must come in log order", index=index, latest=self.index)
        self._history.append((index, configuration))

    def truncate(self, index: int) -> bool:
        """Forgets the configurations from ``index`` on. Returns True if the one in force changed."""
        history = self._history
        count = len(history)
        while len(history) > 1 and history[-1][0] >= index:
            history.pop()
        return len(history) != count

    def compact(self, index: int) -> None:
        """Forgets the configurations that were replaced at or before the log index ``index``."""
        history = self._history
        while len(history) > 1 and history[1][0] <= index:
            del history[0]
