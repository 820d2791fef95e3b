"""The messages of memberlist: one type byte, followed by a map (except for ``UserMessage``).

packet.py has the layers around messages in datagrams, stream_codec.py those on streams.
"""

from functools import lru_cache
from typing import ClassVar

import msgspec

from pyconsul.errors import DecodeError
from pyconsul.gossip.fields import BOOL, BYTES, I64, TEXT, U16, U32, MapMessage, MessageField

PING, INDIRECT_PING, ACK, SUSPECT, ALIVE, DEAD, PUSH_PULL = range(7)
COMPOUND, USER, COMPRESS, ENCRYPT, NACK, HAS_CRC, ERR = range(7, 14)
HAS_LABEL = 244

# States of a record in a push/pull.
STATE_ALIVE, STATE_SUSPECT, STATE_DEAD, STATE_LEFT = range(4)


class GossipMessage(MapMessage, frozen=True):
    """Base of the messages that are one type byte and one map."""

    TYPE: ClassVar[int] = -1

    def encode(self) -> bytes:
        return bytes((self.TYPE,)) + self.body()


class Ping(GossipMessage, frozen=True):
    """A probe of the member named ``node``. The source fields say where to send the ack; old peers omit them."""

    TYPE = PING
    FIELDS = (
        MessageField("Node", "node", TEXT),
        MessageField("SeqNo", "seq", U32),
        MessageField("SourceAddr", "source_address", BYTES, omit=True),
        MessageField("SourceNode", "source_node", TEXT, omit=True),
        MessageField("SourcePort", "source_port", U16, omit=True),
    )

    node: str
    seq: int
    source_address: bytes = b""
    source_node: str = ""
    source_port: int = 0


class IndirectPing(GossipMessage, frozen=True):
    """A request to ping ``target`` on the sender's behalf. ``port`` 0 means the receiver's own port."""

    TYPE = INDIRECT_PING
    FIELDS = (
        MessageField("Nack", "nack", BOOL),
        MessageField("Node", "node", TEXT),
        MessageField("Port", "port", U16),
        MessageField("SeqNo", "seq", U32),
        MessageField("SourceAddr", "source_address", BYTES, omit=True),
        MessageField("SourceNode", "source_node", TEXT, omit=True),
        MessageField("SourcePort", "source_port", U16, omit=True),
        MessageField("Target", "target", BYTES),
    )

    seq: int
    target: bytes
    port: int
    node: str
    nack: bool
    source_address: bytes = b""
    source_node: str = ""
    source_port: int = 0


class Ack(GossipMessage, frozen=True):
    """The response to a ping. ``payload`` is the responder's network coordinate; relayed and TCP acks have none."""

    TYPE = ACK
    FIELDS = (MessageField("Payload", "payload", BYTES), MessageField("SeqNo", "seq", U32))

    seq: int
    payload: bytes = b""


class Nack(GossipMessage, frozen=True):
    TYPE = NACK
    FIELDS = (MessageField("SeqNo", "seq", U32),)

    seq: int


class Suspect(GossipMessage, frozen=True):
    TYPE = SUSPECT
    FIELDS = (
        MessageField("From", "sender", TEXT),
        MessageField("Incarnation", "incarnation", U32),
        MessageField("Node", "node", TEXT),
    )

    incarnation: int
    node: str
    sender: str


class Dead(GossipMessage, frozen=True):
    """A claim that ``node`` is dead. If the node itself is the ``sender``, it has left gracefully."""

    TYPE = DEAD
    FIELDS = (
        MessageField("From", "sender", TEXT),
        MessageField("Incarnation", "incarnation", U32),
        MessageField("Node", "node", TEXT),
    )

    incarnation: int
    node: str
    sender: str


class Alive(GossipMessage, frozen=True):
    """A claim that ``node`` is alive at this address. ``port`` 0 means the receiver's own port.

    ``versions`` holds the lowest, highest and current protocol version of memberlist, and then of Serf.
    """

    TYPE = ALIVE
    FIELDS = (
        MessageField("Addr", "address", BYTES),
        MessageField("Incarnation", "incarnation", U32),
        MessageField("Meta", "meta", BYTES),
        MessageField("Node", "node", TEXT),
        MessageField("Port", "port", U16),
        MessageField("Vsn", "versions", BYTES),
    )

    incarnation: int
    node: str
    address: bytes
    port: int
    meta: bytes = b""
    versions: bytes = b""


class Err(GossipMessage, frozen=True):
    TYPE = ERR
    FIELDS = (MessageField("Error", "text", TEXT),)

    text: str


class UserMessage(msgspec.Struct, frozen=True):
    """A message of the layer above (Serf), opaque here."""

    TYPE: ClassVar[int] = USER

    payload: bytes

    def encode(self) -> bytes:
        return b"\x08" + self.payload


class PushPullHeader(MapMessage, frozen=True):
    FIELDS = (
        MessageField("Join", "join", BOOL),
        MessageField("Nodes", "nodes", I64),
        MessageField("UserStateLen", "user_state_length", I64),
    )

    nodes: int
    user_state_length: int
    join: bool


class UserHeader(MapMessage, frozen=True):
    FIELDS = (MessageField("UserMsgLen", "length", I64),)

    length: int


class NodeState(MapMessage, frozen=True):
    """One record of a push/pull; ``state`` is one of the STATE constants."""

    FIELDS = (
        MessageField("Addr", "address", BYTES),
        MessageField("Incarnation", "incarnation", U32),
        MessageField("Meta", "meta", BYTES),
        MessageField("Name", "name", TEXT),
        MessageField("Port", "port", U16),
        MessageField("State", "state", I64),
        MessageField("Vsn", "versions", BYTES),
    )

    name: str
    address: bytes
    port: int
    meta: bytes
    incarnation: int
    state: int
    versions: bytes


class PushPull(msgspec.Struct, frozen=True):
    """A member's full view of the pool: all its node records, and Serf's state. It is only sent over TCP."""

    TYPE: ClassVar[int] = PUSH_PULL

    join: bool
    nodes: tuple[NodeState, ...]
    user_state: bytes = b""

    def encode(self) -> bytes:
        return encode_push_pull(self.join, [node.body() for node in self.nodes], self.user_state)


def encode_push_pull(join: bool, records: list[bytes], user_state: bytes) -> bytes:
    """Serializes a push/pull message. ``records`` are NodeStates that are already serialized."""
    return b"".join((b"\x06", PushPullHeader(len(records), len(user_state), join).body(), *records, user_state))


SimpleMessage = Ping | IndirectPing | Ack | Nack | Suspect | Dead | Alive | Err
AnyMessage = SimpleMessage | UserMessage | PushPull

_BY_TYPE: dict[int, type[SimpleMessage]] = {
    kind.TYPE: kind for kind in (Ping, IndirectPing, Ack, Nack, Suspect, Dead, Alive, Err)
}


_CLAIMS = frozenset((SUSPECT, ALIVE, DEAD))
# The largest message, in bytes, whose decoding is cached. The cache holds 2048 messages, most of them far smaller.
_CACHED_SIZE_MAX = 1024


def decode_simple(data: bytes) -> SimpleMessage | UserMessage:
    """Parses a single message whose outer layers have been removed. Raises DecodeError, also for an unknown type."""
    if not data:
        raise DecodeError("empty message")
    kind = data[0]
    if kind in _CLAIMS and len(data) <= _CACHED_SIZE_MAX:
        return _decode_claim(data)
    if kind == USER:
        return UserMessage(data[1:])
    found = _BY_TYPE.get(kind)
    if found is None:
        raise DecodeError(f"unknown message type {kind}")
    return found.from_body(data[1:])


@lru_cache(maxsize=2048)
def _decode_claim(data: bytes) -> SimpleMessage:
    """Parses an alive, suspect or dead message.

    The result is cached, because gossip delivers many copies. Messages are immutable, so they can share one object.
    """
    return _BY_TYPE[data[0]].from_body(data[1:])
