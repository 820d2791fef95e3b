"""The messages of Serf, carried as memberlist user messages: one type byte, then one map."""

from collections.abc import Generator
from typing import Any, ClassVar

import msgspec

from pyconsul.codec.utf8 import valid_text
from pyconsul.errors import DecodeError, OverBudgetError
from pyconsul.gossip.fields import (
    BOOL,
    BYTE_STRINGS,
    BYTES,
    BYTES_NEVER_NIL,
    I64,
    TEXT,
    TEXT_MAP,
    TEXTS,
    U8,
    U16,
    U32,
    U64,
    MapMessage,
    MessageField,
    load_map,
    load_text,
)
from pyconsul.gossip.msgpack_codec import Cursor, pack, unpack_map, unpack_prefix

LEAVE, JOIN, PUSH_PULL, USER_EVENT, QUERY = range(5)
QUERY_RESPONSE, CONFLICT_RESPONSE, KEY_REQUEST, KEY_RESPONSE, RELAY = range(5, 10)

# Flags of a query, and of its responses.
QUERY_ACK = 1
QUERY_NO_BROADCAST = 2
RESPONSE_ACK = 1

TAG_MAGIC = 0xFF
META_MAX = 512
EVENTS_MAX = 64 * 1024
EVENTS_PER_TIME_MAX = 1024
ITEMS_AT_ONCE = 1024


class SerfMessage(MapMessage, frozen=True):
    TYPE: ClassVar[int] = -1

    def encode(self) -> bytes:
        return bytes((self.TYPE,)) + self.body()


class LeaveIntent(SerfMessage, frozen=True):
    TYPE = LEAVE
    FIELDS = (
        MessageField("LTime", "ltime", U64),
        MessageField("Node", "node", TEXT),
        MessageField("Prune", "prune", BOOL),
    )

    ltime: int
    node: str
    prune: bool = False


class JoinIntent(SerfMessage, frozen=True):
    TYPE = JOIN
    FIELDS = (MessageField("LTime", "ltime", U64), MessageField("Node", "node", TEXT))

    ltime: int
    node: str


class UserEventMessage(SerfMessage, frozen=True):
    """The broadcast of a user event. With ``coalesce``, receivers may drop all but the newest event of a name."""

    TYPE = USER_EVENT
    FIELDS = (
        MessageField("CC", "coalesce", BOOL),
        MessageField("LTime", "ltime", U64),
        MessageField("Name", "name", TEXT),
        MessageField("Payload", "payload", BYTES),
    )

    ltime: int
    name: str
    payload: bytes
    coalesce: bool = False


class SerfQuery(SerfMessage, frozen=True):
    """The broadcast of a query, whose responses go to ``address`` and ``port``.

    ``filters`` are encoded as in filters.py, and ``timeout`` is in nanoseconds.
    """

    TYPE = QUERY
    FIELDS = (
        MessageField("Addr", "address", BYTES),
        MessageField("Filters", "filters", BYTE_STRINGS),
        MessageField("Flags", "flags", U32),
        MessageField("ID", "id", U32),
        MessageField("LTime", "ltime", U64),
        MessageField("Name", "name", TEXT),
        MessageField("Payload", "payload", BYTES),
        MessageField("Port", "port", U16),
        MessageField("RelayFactor", "relay_factor", U8),
        MessageField("SourceNode", "source_node", TEXT),
        MessageField("Timeout", "timeout", I64),
    )

    ltime: int
    id: int
    address: bytes
    port: int
    source_node: str
    filters: tuple[bytes, ...]
    flags: int
    relay_factor: int
    timeout: int
    name: str
    payload: bytes


class QueryResponse(SerfMessage, frozen=True):
    TYPE = QUERY_RESPONSE
    FIELDS = (
        MessageField("Flags", "flags", U32),
        MessageField("From", "sender", TEXT),
        MessageField("ID", "id", U32),
        MessageField("LTime", "ltime", U64),
        MessageField("Payload", "payload", BYTES),
    )

    ltime: int
    id: int
    sender: str
    flags: int
    payload: bytes = b""


class MemberState(MapMessage, frozen=True):
    """A member in the response to a name conflict query."""

    FIELDS = (
        MessageField("Addr", "address", BYTES),
        MessageField("DelegateCur", "delegate_cur", U8),
        MessageField("DelegateMax", "delegate_max", U8),
        MessageField("DelegateMin", "delegate_min", U8),
        MessageField("Name", "name", TEXT),
        MessageField("Port", "port", U16),
        MessageField("ProtocolCur", "protocol_cur", U8),
        MessageField("ProtocolMax", "protocol_max", U8),
        MessageField("ProtocolMin", "protocol_min", U8),
        MessageField("Status", "status", I64),
        MessageField("Tags", "tags", TEXT_MAP),
    )

    name: str
    address: bytes
    port: int
    tags: dict[str, str]
    status: int
    protocol_min: int
    protocol_max: int
    protocol_cur: int
    delegate_min: int
    delegate_max: int
    delegate_cur: int


class ConflictResponse(msgspec.Struct, frozen=True):
    """The response to a name conflict query: the member that has the name, or None if the responder knows none."""

    TYPE: ClassVar[int] = CONFLICT_RESPONSE

    member: MemberState | None

    def encode(self) -> bytes:
        return b"\x06" + (b"\xc0" if self.member is None else self.member.body())


class KeyRequest(SerfMessage, frozen=True):
    TYPE = KEY_REQUEST
    FIELDS = (MessageField("Key", "key", BYTES_NEVER_NIL),)

    key: bytes = b""


class KeyResponse(SerfMessage, frozen=True):
    """A member's response to a keyring query. Only a listing sets ``keys`` and ``primary_key``, in base64."""

    TYPE = KEY_RESPONSE
    FIELDS = (
        MessageField("Keys", "keys", TEXTS),
        MessageField("Message", "message", TEXT),
        MessageField("PrimaryKey", "primary_key", TEXT),
        MessageField("Result", "result", BOOL),
    )

    result: bool
    message: str = ""
    keys: tuple[str, ...] = ()
    primary_key: str = ""


class RelayAddress(MapMessage, frozen=True):
    FIELDS = (
        MessageField("IP", "address", BYTES),
        MessageField("Port", "port", U16),
        MessageField("Zone", "zone", TEXT),
    )

    address: bytes
    port: int
    zone: str = ""


class Relay(msgspec.Struct, frozen=True):
    """A request to forward ``message`` (a whole Serf message) to another member."""

    TYPE: ClassVar[int] = RELAY

    to: RelayAddress
    name: str
    message: bytes

    def encode(self) -> bytes:
        return b"\x09" + pack({"DestAddr": self.to.to_map(), "DestName": self.name}) + self.message


class EventSlot(msgspec.Struct, frozen=True):
    """The user events of one Lamport time: (name, payload) pairs."""

    ltime: int
    events: tuple[tuple[str, bytes], ...]


class SerfState(msgspec.Struct, frozen=True):
    """What Serf adds to a push/pull. ``events`` has a None for each empty slot that the sender listed."""

    TYPE: ClassVar[int] = PUSH_PULL

    ltime: int
    status_ltimes: dict[str, int]
    left_members: tuple[str, ...]
    event_ltime: int
    events: tuple[EventSlot | None, ...]
    query_ltime: int

    def encode(self) -> bytes:
        return b"\x02" + pack(
            {
                "EventLTime": self.event_ltime,
                "Events": [None if slot is None else _slot_map(slot) for slot in self.events],
                "LTime": self.ltime,
                "LeftMembers": list(self.left_members),
                "QueryLTime": self.query_ltime,
                "StatusLTimes": self.status_ltimes,
            }
        )


def _slot_map(slot: EventSlot) -> dict[str, Any]:
    events = [{"Name": name, "Payload": payload or None} for name, payload in slot.events]
    return {"Events": events, "LTime": slot.ltime}


def decode_state(data: bytes) -> SerfState:
    """Parses Serf's part of a push/pull. Raises DecodeError."""
    reading = read_state(data)
    while True:
        try:
            next(reading)
        except StopIteration as end:
            state: SerfState = end.value
            return state


def read_state(data: bytes) -> Generator[None, None, SerfState]:
    """Parses Serf's part of a push/pull, yielding between steps because it may be large. Raises DecodeError."""
    if not data or data[0] != PUSH_PULL:
        raise DecodeError("push/pull state is not of type 2")
    cursor = Cursor(data[1:])
    clocks = {b"LTime": 0, b"EventLTime": 0, b"QueryLTime": 0}
    status: dict[str, int] = {}
    left: list[str] = []
    slots: list[EventSlot | None] = []
    for _ in range(cursor.map_length()):
        key = cursor.scalar()
        if key in clocks:
            clocks[key] = U64.load(cursor.scalar())
        elif key not in (b"StatusLTimes", b"LeftMembers", b"Events"):
            cursor.skip()
        elif cursor.is_nil():
            continue
        elif key == b"StatusLTimes":
            for count in range(1, cursor.map_length() + 1):
                name = load_text(cursor.scalar())
                status[name] = U64.load(cursor.scalar())
                if not count % ITEMS_AT_ONCE:
                    yield
        elif key == b"LeftMembers":
            for count in range(1, cursor.list_length() + 1):
                left.append(load_text(cursor.scalar()))
                if not count % ITEMS_AT_ONCE:
                    yield
        else:
            events = at_once = 0
            for _ in range(cursor.list_length()):
                slot = None if cursor.is_nil() else _read_slot(cursor)
                slots.append(slot)
                size = 1 if slot is None else 1 + len(slot.events)
                events, at_once = events + size, at_once + size
                if events > EVENTS_MAX:
                    raise OverBudgetError("push/pull state with too many events")
                if at_once >= ITEMS_AT_ONCE:
                    at_once = 0
                    yield
    return SerfState(clocks[b"LTime"], status, tuple(left), clocks[b"EventLTime"], tuple(slots), clocks[b"QueryLTime"])


def _read_slot(cursor: Cursor) -> EventSlot:
    ltime = 0
    events: list[tuple[str, bytes]] = []
    for _ in range(cursor.map_length()):
        key = cursor.scalar()
        if key == b"LTime":
            ltime = U64.load(cursor.scalar())
        elif key != b"Events":
            cursor.skip()
        elif not cursor.is_nil():
            for _ in range(cursor.list_length()):
                events.append(_read_event(cursor))
                if len(events) > EVENTS_PER_TIME_MAX:
                    raise OverBudgetError("push/pull state with too many events of one time")
    return EventSlot(ltime, tuple(events))


def _read_event(cursor: Cursor) -> tuple[str, bytes]:
    name, payload = "", b""
    for _ in range(cursor.map_length()):
        key = cursor.scalar()
        if key == b"Name":
            name = load_text(cursor.scalar())
        elif key == b"Payload":
            payload = BYTES.load(cursor.scalar())
        else:
            cursor.skip()
    return name, payload


def encode_tags(tags: dict[str, str]) -> bytes:
    """Serializes tags for memberlist's Meta field. Keys are sorted, so equal tags always have equal bytes."""
    return bytes((TAG_MAGIC,)) + pack(dict(sorted(tags.items())))


_decode_plain_tags = msgspec.msgpack.Decoder(dict[str, str]).decode


def decode_tags(meta: bytes) -> dict[str, str]:
    """Parses the tags in memberlist's Meta field, replacing invalid UTF-8. Raises DecodeError.

    If the field does not begin with the magic byte, all of it is the value of the tag ``role``.
    """
    if not meta or meta[0] != TAG_MAGIC:
        return {"role": meta.decode("utf-8", "replace")}
    try:
        return _decode_plain_tags(meta[1:])
    # The lenient decoder is only the fallback, because it takes ten times as long.
    except msgspec.DecodeError, UnicodeDecodeError:
        tags: dict[str, str] = TEXT_MAP.load(unpack_map(meta[1:]))
        return {valid_text(key): valid_text(value) for key, value in tags.items()}


AnySerfMessage = (
    LeaveIntent
    | JoinIntent
    | UserEventMessage
    | SerfQuery
    | QueryResponse
    | ConflictResponse
    | KeyRequest
    | KeyResponse
    | Relay
    | SerfState
)

_MAPPED: dict[int, type[SerfMessage]] = {
    kind.TYPE: kind
    for kind in (LeaveIntent, JoinIntent, UserEventMessage, SerfQuery, QueryResponse, KeyRequest, KeyResponse)
}


def decode_serf(data: bytes) -> AnySerfMessage:
    """Parses a Serf message of any type. Raises DecodeError, also for an unknown type byte."""
    if not data:
        raise DecodeError("empty Serf message")
    kind = data[0]
    mapped = _MAPPED.get(kind)
    if mapped is not None:
        message: Any = mapped.from_body(data[1:])
        return message  # type: ignore[no-any-return]
    if kind == PUSH_PULL:
        return decode_state(data)
    if kind == CONFLICT_RESPONSE:
        value, _ = unpack_prefix(data[1:])
        return ConflictResponse(None if value is None else MemberState.from_map(load_map(value)))
    if kind == RELAY:
        value, rest = unpack_prefix(data[1:])
        body = load_map(value)
        to = RelayAddress.from_map(load_map(body.get(b"DestAddr")))
        return Relay(to, load_text(body.get(b"DestName")), rest)
    raise DecodeError(f"unknown Serf message type {kind}")
