"""Serf queries: sent to all or some members, which respond directly to the sender.

Members respond to queries about name conflicts and keys. All others, including Serf's test of reachability, are only
rebroadcast, and acked if the sender asks for that.
"""

import msgspec

from pyconsul.codec.duration import SECOND
from pyconsul.errors import CallerError, DecodeError, OverBudgetError
from pyconsul.gossip.context import KeyringChanged, QueryDone, QueryReply
from pyconsul.gossip.filters import matches
from pyconsul.gossip.keyring import format_key
from pyconsul.gossip.lamport import LamportClock
from pyconsul.gossip.member import ALIVE
from pyconsul.gossip.queue import retransmit_limit
from pyconsul.gossip.serf_base import SerfBase
from pyconsul.gossip.serf_messages import (
    QUERY_ACK,
    QUERY_NO_BROADCAST,
    RESPONSE_ACK,
    ConflictResponse,
    KeyRequest,
    KeyResponse,
    MemberState,
    QueryResponse,
    Relay,
    RelayAddress,
    SerfQuery,
    decode_serf,
)
from pyconsul.system.limits import limit_reached

BUFFER_SIZE = 512
IDS_PER_TIME_MAX = 64
OPEN_MAX = 1024
"""The maximum number of this agent's open queries, as for the keyring. Further ones fail with status 500."""
INTERNAL = "_serf_"
TIMEOUT_MULT = 16
RELAY_PROTOCOL_MIN = 5
RELAYS_MAX = 5
"""The largest relay factor, as in Consul. It limits amplification: the response address may be forged."""


class QueryOptions(msgspec.Struct, frozen=True, kw_only=True):
    """The options of a Serf query.

    ``filters`` select the members that respond (filters.py); without any, all do. ``timeout`` is in seconds, or 0 for
    the default. Each response is sent directly, and also through ``relay_factor`` other members.
    """

    filters: tuple[bytes, ...] = ()
    want_acks: bool = False
    relay_factor: int = 0
    timeout: float = 0.0


TO_ALL = QueryOptions()


class _OpenQuery(msgspec.Struct):
    """A query that this member has sent."""

    ltime: int
    id: int
    acked: set[str]
    responded: set[str]


class Queries:
    """The part of Serf that sends queries, collects their responses, and answers the queries of other members."""

    def __init__(self, serf: SerfBase) -> None:
        self._serf = serf
        self._context = serf.context
        self.clock = LamportClock()
        self._minimum = 0
        self._seen: list[tuple[int, set[int]] | None] = [None] * BUFFER_SIZE
        self._open: dict[int, _OpenQuery] = {}

    def restore(self, ltime: int) -> None:
        self.clock.witness(ltime)
        self._minimum = ltime + 1 if ltime else 0

    # --- sending -----------------------------------------------------------------------------------------------

    def default_timeout(self) -> float:
        """Returns a timeout in seconds that lets a query reach all members, and their responses come back."""
        alive = sum(member.status == ALIVE for member in self._serf.members.values())
        timings = self._serf.config.timings
        return timings.gossip_interval * TIMEOUT_MULT * retransmit_limit(1, max(1, alive))

    def send(self, name: str, payload: bytes, options: QueryOptions = TO_ALL) -> int:
        """Sends a query, which this member handles too; returns its ID.

        Raises CallerError if it is too large or too many are open.
        """
        swim = self._serf.swim
        timeout = options.timeout or self.default_timeout()
        query = SerfQuery(
            self.clock.time,
            self._context.random.getrandbits(32),
            swim.config.address,
            swim.config.port,
            swim.me,
            options.filters,
            QUERY_ACK if options.want_acks else 0,
            options.relay_factor,
            int(timeout * SECOND),
            name,
            payload,
        )
        message = query.encode()
        limit = self._serf.config.timings.query_size_max
        if len(message) > limit:
            raise CallerError(f"query exceeds limit of {limit} bytes", 500)
        if len(self._open) >= OPEN_MAX:
            limit_reached("gossip.queries", OPEN_MAX, "further queries are refused")
            raise CallerError("too many queries at once", 500)
        self._open[query.id] = _OpenQuery(query.ltime, query.id, set(), set())
        self._context.after(timeout, lambda: self._close(query.id))
        self.receive(query)
        self._serf.queues.queries.push(message)
        return query.id

    def _close(self, query_id: int) -> None:
        if self._open.pop(query_id, None) is not None:
            self._context.emit(QueryDone(query_id))

    def receive_response(self, response: QueryResponse) -> None:
        """Handles a response to one of our queries; ignores any other. Only the first of each member counts."""
        pending = self._open.get(response.id)
        if pending is None or pending.ltime != response.ltime:
            return
        ack = bool(response.flags & RESPONSE_ACK)
        seen = pending.acked if ack else pending.responded
        if response.sender in seen or len(seen) > 2 * len(self._serf.members) + 16:
            return
        seen.add(response.sender)
        self._context.emit(QueryReply(response.id, response.sender, response.payload, ack))

    # --- receiving ---------------------------------------------------------------------------------------------

    def receive(self, query: SerfQuery) -> bool:
        """Handles a query, and returns whether to rebroadcast it.

        A query is rebroadcast even if its filters exclude this member. Raises OverBudgetError if the filters are too
        expensive, which drops the query.
        """
        self.clock.witness(query.ltime)
        if query.ltime < self._minimum or (
            self.clock.time > BUFFER_SIZE and query.ltime < self.clock.time - BUFFER_SIZE
        ):
            return False
        index = query.ltime % BUFFER_SIZE
        slot = self._seen[index]
        if slot is None or slot[0] != query.ltime:
            slot = self._seen[index] = (query.ltime, set())
        if query.id in slot[1] or len(slot[1]) >= IDS_PER_TIME_MAX:
            return False
        slot[1].add(query.id)
        if self._serf.recorder is not None:
            self._serf.recorder.query(query.ltime)
        try:
            if matches(query.filters, self._serf.me, self._serf.config.tags):
                if query.flags & QUERY_ACK:
                    self._respond(query, RESPONSE_ACK, b"")
                answer = self._internal(query) if query.name.startswith(INTERNAL) else None
                if answer is not None:
                    self._respond(query, 0, answer)
        except OverBudgetError:
            raise
        except (DecodeError, CallerError) as error:
            # Other members may understand the query, so it is still rebroadcast.
            self._context.warn("serf", f"serf: Failed to process query {query.name!r}: {error}")
        return not query.flags & QUERY_NO_BROADCAST

    def _respond(self, query: SerfQuery, flags: int, payload: bytes) -> None:
        serf = self._serf
        message = QueryResponse(query.ltime, query.id, serf.me, flags, payload).encode()
        limit = serf.config.timings.query_size_max
        if len(message) > limit:
            raise CallerError(f"response exceeds limit of {limit} bytes", 500)
        serf.swim.send_user(query.address, query.port, message)
        factor = min(query.relay_factor, RELAYS_MAX)
        if factor and len(serf.members) >= factor + 1:
            relay = Relay(RelayAddress(query.address, query.port), query.source_node, message).encode()
            for node in serf.swim.random_nodes(
                factor, lambda node: node.alive and node.protocol_max >= RELAY_PROTOCOL_MIN
            ):
                serf.swim.send_user(node.address, node.port, relay)

    def _internal(self, query: SerfQuery) -> bytes | None:
        """Executes one of Serf's internal queries, and returns the response, or None if there is none to send."""
        if query.name == "_serf_conflict":
            return self._conflict(query.payload.decode("utf-8", "surrogateescape"))
        operation = query.name.removeprefix(INTERNAL)
        if operation == "list-keys":
            return self._list_keys(query)
        if operation in ("install-key", "use-key", "remove-key"):
            return self._change_keys(operation, query.payload)
        return None

    def _conflict(self, name: str) -> bytes | None:
        if name == self._serf.me:
            return None
        member = self._serf.members.get(name)
        if member is None:
            return ConflictResponse(None).encode()
        state = MemberState(member.name, member.address, member.port, member.tags, member.status, *member.all_versions)
        return ConflictResponse(state).encode()

    def _change_keys(self, operation: str, payload: bytes) -> bytes:
        ring = self._serf.swim.config.security.ring
        if ring is None:
            return KeyResponse(False, "No keyring to modify (encryption not enabled)").encode()
        request = decode_serf(payload)
        if not isinstance(request, KeyRequest):
            raise DecodeError("key query without a key request")
        try:
            if operation == "install-key":
                ring.install(request.key)
            elif operation == "use-key":
                ring.use(request.key)
            else:
                ring.remove(request.key)
        except CallerError as error:
            return KeyResponse(False, str(error)).encode()
        self._context.emit(KeyringChanged(tuple(ring.keys)))
        return KeyResponse(True).encode()

    def _list_keys(self, query: SerfQuery) -> bytes:
        ring = self._serf.swim.config.security.ring
        if ring is None or not ring.keys:
            return KeyResponse(False, "Keyring is empty (encryption not enabled)").encode()
        keys = [format_key(key) for key in ring.keys]
        total = len(keys)
        while True:
            truncated = f"truncated key list response, showing first {len(keys)} of {total} keys"
            text = "" if len(keys) == total else truncated
            payload = KeyResponse(True, text, tuple(keys), format_key(ring.primary)).encode()
            whole = QueryResponse(query.ltime, query.id, self._serf.me, 0, payload).encode()
            if len(whole) <= self._serf.config.timings.query_size_max or not keys:
                return payload
            keys.pop()
