"""The interface between the HTTP API and the agent below it: reads, replicated writes, information about the cluster.

``api/`` imports no other module of ``server/``, and nothing of Raft, disk or gossip; import-linter checks that.
``testing/local_backend.py`` is an implementation in memory.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Collection, Iterable, Mapping, Sequence
from enum import Enum
from typing import Any, NamedTuple, Protocol, TypeVar

import msgspec

from pyconsul.acl.resolver import ResolvedToken, Resolver
from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.errors import NoLeaderError, PyconsulError, detached
from pyconsul.gossip.member import ALIVE
from pyconsul.gossip.pool.keys import KeyOperation as KeyOperation
from pyconsul.model.acl import Token
from pyconsul.model.autopilot import AutopilotState
from pyconsul.model.ca import Certificate
from pyconsul.model.catalog import Coordinate, Health
from pyconsul.model.prepared_query import PreparedQuery
from pyconsul.model.replication import ReplicationStatus
from pyconsul.model.server_health import HealthReport
from pyconsul.model.session import Session
from pyconsul.model.verification import Verification
from pyconsul.server.spiffe import SERVICE, Host
from pyconsul.state.fsm import commands as c
from pyconsul.state.fsm.commands import Command, R
from pyconsul.state.store import Store
from pyconsul.system.time_slices import TimeSlices

T = TypeVar("T")


class ReadMode(Enum):
    """The consistency modes of reads. docs/reference/http/conventions.md, "Consistency".

    DEFAULT: the leader's state, protected by its lease. CONSISTENT: confirmed by a quorum. STALE: this server's copy.
    """

    DEFAULT = "leader"
    CONSISTENT = "consistent"
    STALE = "stale"


class ReadMeta(msgspec.Struct, frozen=True, gc=False):
    """Information about a read, for its response headers.

    ``last_contact_ms``: the staleness of the state; 0 unless it is a stale read.
    ``forwarded``: Consul would have forwarded this read to another server, so errors get a prefix.
    """

    known_leader: bool
    last_contact_ms: int
    forwarded: bool


class Precondition(msgspec.Struct, frozen=True, gc=False):
    """What an optimistic write relies on: the token ``secret`` allowed it in the follower's state at ``index``.

    That state may be outdated. So the leader applies the write only if its own state leads to the same decision.
    """

    secret: str
    index: int


DECIDED_BY_TOKEN = frozenset({c.KVSet, c.KVCas, c.KVUnlock, c.KVDelete, c.KVDeleteCas, c.KVDeleteTree, c.SessionCreate})
"""The commands whose authorization depends on the token alone: neither guard nor handler reads any other state.

Their ``Precondition`` holds if the token's permissions are unchanged. api/precondition.py has the rules for the others.
"""


class RaftPeer(msgspec.Struct, frozen=True):
    """A server in the Raft configuration, as ``operator/raft/configuration`` returns it."""

    id: str
    node: str
    address: str
    leader: bool
    protocol_version: str
    voter: bool
    last_index: int


class MemberInfo(msgspec.Struct, frozen=True):
    """A gossip member, as ``agent/members`` returns it. ``status``: 0 none, 1 alive, 2 leaving, 3 left, 4 failed."""

    name: str
    address: str
    port: int
    tags: dict[str, str]
    status: int
    protocol_min: int
    protocol_max: int
    protocol_cur: int
    delegate_min: int
    delegate_max: int
    delegate_cur: int

    @property
    def alive(self) -> bool:
        return self.status == ALIVE


class KeyringResponse(msgspec.Struct, frozen=True):
    """The gossip keys of one pool.

    ``keys``, ``primary_keys``: how many members have each key (in base64). ``nodes``: the number of members.
    ``messages``: errors by node. ``error``: a summary, empty if all went well.
    """

    wan: bool
    datacenter: str
    keys: dict[str, int]
    primary_keys: dict[str, int]
    nodes: int
    messages: dict[str, str]
    error: str


class Leaderless(msgspec.Struct, frozen=True):
    """Whole sentences, and the command that ``remedy`` refers to, if there is one.

    Reading them needs no token: they reveal only the servers' addresses, as ``/v1/status/peers`` does.
    """

    cause: str
    remedy: str
    command: str = ""

    def __str__(self) -> str:
        return f"{self.cause} {self.remedy}" + (f": {self.command}" if self.command else "")


class SavedSnapshot(NamedTuple):
    """``last_index``: the highest index in the state. ``pieces``: the archive."""

    last_index: int
    meta: ReadMeta
    pieces: AsyncGenerator[bytes, None]


class HealthApi(Protocol):
    """The health of this server (server/health.py)."""

    def refusal(self, mode: ReadMode) -> NoLeaderError | None:
        """Why a watcher in this mode must not wait for changes of this server's state; None if it may."""

    def watch(self, changed: Callable[[], None]) -> Callable[[], None]:
        """Calls ``changed`` after each change of the health or of the leader. Returns the function that ends this."""

    def report(self) -> HealthReport: ...


class AlwaysHealthy:
    """``HealthApi`` where there is no replica that could fall behind."""

    def refusal(self, mode: ReadMode) -> NoLeaderError | None:
        return None

    def watch(self, changed: Callable[[], None]) -> Callable[[], None]:
        return lambda: None

    def report(self) -> HealthReport:
        return HealthReport()


class ConsensusApi(Protocol):
    """Reads and writes of the replicated state."""

    @property
    def health(self) -> HealthApi: ...

    @property
    def store(self) -> Store:
        """This server's copy of the state.

        Use it directly after ``read_now`` or ``read``, without an await in between, and do not keep a reference:
        installing a snapshot replaces the object.
        """

    @property
    def is_leader(self) -> bool: ...

    def read_now(self, mode: ReadMode) -> ReadMeta | None:
        """Returns at once: the metadata if the read may use ``store`` now, or None if it must go through ``read``."""

    def read_then(self, mode: ReadMode, done: Callable[[ReadMeta | PyconsulError], None]) -> None:
        """Like ``read``, with a callback instead of a task.

        ``done`` is called once on the event loop, possibly before this call returns.
        """

    async def read(self, mode: ReadMode) -> ReadMeta:
        """Waits until a read in this mode may use ``store``. Raises RpcError, or NoLeaderError after the hold
        timeout.
        """

    def precondition(self, secret: str) -> Precondition | None:
        """The precondition for a write that ``store`` authorizes as it is now. None: wait for ``read`` instead."""

    def submit(
        self, command: Command[R], done: Callable[[R | PyconsulError], None], by: bytes = b"",
        precondition: Precondition | None = None, /,
    ) -> None:  # fmt: skip
        """Replicates a command. ``by``: its author, for the key history (``model.history.Author`` in msgpack).

        ``done`` is called exactly once on the event loop, never before this call returns. It gets the result
        (state/fsm/commands.py), an ApplyError or a RetryError. The error's ``forwarded`` is True if another server
        raised it.

        A write with a ``precondition`` is sent at most once, and never held. NotAppliedError means that it may be
        repeated. After RpcError or LeadershipLostError, its outcome is unknown.
        """

    async def write(self, command: Command[R], by: bytes = b"") -> R:
        """Like ``submit``, but returns the result or raises the error."""

    async def announce_restore(self, id_: str, state_bytes: int, log_bytes: int) -> None:
        """Tells the leader how large a restore will be, before its first piece. Raises RetryError."""

    def renew_now(self, session_id: str) -> Session | None:
        """Like ``renew_session``, but returns at once. None: call ``renew_session``, which may go to the leader."""

    async def renew_session(self, session_id: str, precondition: Precondition | None = None, /) -> Session | None:
        """Restarts the session's TTL. Returns None for an unknown session. Raises RetryError, or ApplyError (bad
        ID).
        """

    async def session_times(self) -> dict[str, float]:
        """The remaining seconds of all sessions with a TTL, according to the leader; empty if there is none."""

    def leader_address(self) -> str:
        """The leader's RPC address as host:port; empty if unknown."""

    def peer_addresses(self) -> list[str]:
        """The RPC addresses of all Raft peers as host:port; empty before the cluster is bootstrapped."""

    async def raft_configuration(self, stale: bool) -> tuple[list[RaftPeer], int]:
        """The Raft peers, and the index of the configuration. Raises NoLeaderError unless ``stale``."""


async def result_of(begin: Callable[[Callable[[T | PyconsulError], None]], None]) -> T:
    """Awaits the result that ``begin`` passes to its callback, later or at once. Raises it if it is an error."""
    future: asyncio.Future[T | PyconsulError] = asyncio.get_running_loop().create_future()

    def done(result: T | PyconsulError) -> None:
        if not future.done():
            future.set_result(result)

    begin(done)
    result = await future
    if isinstance(result, PyconsulError):
        raise detached(result)
    return result


async def resolve_token(resolver: Resolver, secret: str) -> ResolvedToken:
    """``resolver.resolve``, after fetching the token if the resolver has not cached it."""
    fetch = resolver.prefetch(secret) if resolver.prefetch is not None else None
    if fetch is not None:
        await result_of(fetch)
    return resolver.resolve(secret)


class OperatorApi(Protocol):
    """Operator actions, carried out by the leader.

    All methods raise NoLeaderError after the hold timeout, RpcError, or CallerError (500) if the request is impossible.
    """

    async def autopilot_state(self, stale: bool = False) -> AutopilotState | None:
        """The health of all servers. None if a new leader has not checked them yet.

        With ``stale``, a server that reaches no leader returns its own view, in which no server is healthy.
        """

    async def capacity_warnings(self, server_id: str, address: str) -> dict[str, str]:
        """Asks that server, without a leader. Empty if it is too old, or does not reply within a second."""

    async def remove_peer(self, id_: str | None, address: str) -> None:
        """Removes a server from the Raft configuration, by ID, or by address if the ID is None.

        Returns when the change is committed.
        """

    async def bootstrap_access(self, token: Token) -> Token:
        """ACL bootstrap: creates the first management token. Raises ApplyError if that was done and not reset."""

    async def replication_status(self) -> ReplicationStatus | None:
        """The status of ACL replication from the primary datacenter; None in the primary."""

    async def transfer_leadership(self, to: str) -> None:
        """Transfers leadership to this server; with an empty ID, to the most up-to-date one. Returns when it is
        done.
        """

    async def verify(self) -> Verification:
        """Has the servers compare their state, and returns the result. A repair that follows is not awaited.

        Also raises NotYetError if the leader is too old.
        """

    def last_verification(self) -> Verification | None:
        """The newest result that this server knows; None if there was none since its start. It needs no leader."""


class AgentApi(Protocol):
    """Operations on this agent and its gossip pools."""

    def members(self, wan: bool, role: str | None = None) -> Iterable[MemberInfo]:
        """The members as they are now, built one by one: all, or those whose tag ``role`` has this value."""

    async def self_info(self) -> dict[str, Any]:
        """The response of ``agent/self``: Config, DebugConfig, Coord, Member, Stats and Meta."""

    def leaderless(self) -> Leaderless | None:
        """Why this server knows of no leader; None if it knows of one. Raises CallerError (500) on a client agent."""

    async def why_not_ready(self) -> str:
        """Why this agent cannot serve reads and writes now; empty if it can. Takes less than a second."""

    def gossip_warnings(self) -> list[str]:
        """What is wrong with the LAN pool as a whole: each a sentence, followed by its remedy."""

    async def join(self, address: str, wan: bool) -> list[str]:
        """Joins the cluster through this address. Returns warnings about a join that succeeded but may not work.

        Raises CallerError (500) with Consul's message if it fails.
        """

    async def leave(self) -> list[str]:
        """Leaves the cluster gracefully. Returns warnings when that is done; then the process exits."""

    async def force_leave(self, node: str, prune: bool, wan: bool = False) -> None:
        """Raises CallerError (500) ``agent: No node found with name '…'``. ``wan``: only in that pool, whose names are
        NODE.DATACENTER."""

    async def reload(self) -> None:
        """Reads the configuration files again. Raises ConfigError."""

    def fire_event(self, name: str, payload: bytes) -> None:
        """Sends a gossip event. Name and payload are encoded (codec.user_event). Raises CallerError (500) if it is too
        large.
        """

    async def keyring(
        self, operation: KeyOperation, key: str, relay_factor: int, local_only: bool
    ) -> list[KeyringResponse]:
        """Lists or changes the gossip keys of all members, first in the WAN pool, then in the LAN pool.

        ``operation``: list, install, use or remove. ``key``: in base64. Raises CallerError (500) on a client agent.
        """

    def wan_coordinates(self) -> dict[str, list[Coordinate]]:
        """The network coordinates of each datacenter's servers, by node name."""

    def update_coordinate(self, coordinate: Coordinate) -> None:
        """Accepts a node's network coordinate, which is written within seconds, in a batch."""


class CaApi(Protocol):
    """The CA, as agents use it. All methods raise CallerError and RetryError."""

    async def begin(self) -> None:
        """Initializes the CA with its first root, if there is none."""

    async def certify(self, name: str, request: str, kind: str = SERVICE, hosts: Sequence[Host] = ()) -> Certificate:
        """Signs a leaf certificate. ``request``: a CSR in PEM, of which only the public key is used."""

    async def sign_intermediate(self, request: str) -> str:
        """Signs an intermediate CA certificate for a secondary datacenter, in PEM."""

    async def configure(self, provider: str, config: Mapping[str, Any]) -> None:
        """Replaces the configuration. If this changes the key, the root is rotated."""

    async def wait_for_new_root(self, root_id: str) -> None:
        """Waits until a root other than this one is active."""


class LookupResult(NamedTuple):
    """What a lookup found, and in which datacenter. The addresses are not translated.

    ``service``, ``ttl``: of the prepared query, if one was executed; ``ttl`` is a duration, or empty for the service's
    TTL. ``tried``: the number of datacenters that it failed over to.
    """

    instances: Collection[Health]
    datacenter: str
    service: str = ""
    ttl: str = ""
    tried: int = 0


class RemoteDatacenters(Protocol):
    """The remote datacenters. Each query raises PyconsulError."""

    def knows(self, datacenter: str) -> bool: ...

    async def node(self, datacenter: str, name: str, secret: str) -> LookupResult:
        """The node, with an empty service; no instances if it does not exist."""

    async def service(self, datacenter: str, name: str, tag: str, kind: str, secret: str) -> LookupResult:
        """``kind``: the label of the DNS name: service, connect or ingress."""

    async def execute(self, datacenter: str, name: str, secret: str) -> LookupResult:
        """Executes the prepared query of this name there."""

    async def keyring(self, operation: str, key: str, relay_factor: int, secret: str) -> list[KeyringResponse]:
        """Lists or changes the gossip keys of each datacenter's LAN pool."""

    async def usage(self, secret: str) -> dict[str, Any]:
        """The usage counts of each datacenter."""

    async def fail_over(self, query: PreparedQuery, secret: str, limit: int = 0) -> LookupResult | None:
        """The result from the first failover datacenter that has instances. None: the query has no failover."""


class ArchivesApi(Protocol):
    """Snapshots in Consul's archive format (server/archives.py)."""

    async def save(self, mode: ReadMode) -> SavedSnapshot: ...

    async def restore(self, archive: AsyncIterator[bytes], config: RuntimeConfig) -> list[str]: ...


class Backend(Protocol):
    """An agent, as the HTTP API sees it. ``datacenters``: all known ones, this one first."""

    node_name: str
    node_id: str
    datacenter: str

    @property
    def consensus(self) -> ConsensusApi: ...

    @property
    def operators(self) -> OperatorApi: ...

    @property
    def agent(self) -> AgentApi: ...

    @property
    def ca(self) -> CaApi: ...

    async def archives(self, time_slices: TimeSlices) -> ArchivesApi: ...

    def datacenters(self) -> list[str]: ...
