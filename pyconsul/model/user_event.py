"""Consul's format for user events in Serf: the name ``consul:event:NAME`` and a MessagePack map."""

import msgspec

from pyconsul.codec.field_table import (
    table_of,
)
from pyconsul.codec.fields import (
    BYTES,
    INTEGER,
    TEXT,
    Field,
    or_null,
)
from pyconsul.errors import DecodeError

EVENT_PREFIX = "consul:event:"


class UserEvent(msgspec.Struct, frozen=True):
    """A user event, which gossip broadcasts to the agents.

    The three filters are regular expressions, or empty for no filter. ``lamport_time`` comes from Serf and is not part
    of the payload; it is 0 while the event is being fired.
    """

    id: str
    name: str
    payload: bytes = b""
    node_filter: str = ""
    service_filter: str = ""
    tag_filter: str = ""
    version: int = 1
    lamport_time: int = 0


EVENT = table_of(
    UserEvent,
    Field("ID", "id", TEXT),
    Field("Name", "name", TEXT),
    Field("Payload", "payload", or_null(BYTES), null=True),
    Field("NodeFilter", "node_filter", TEXT),
    Field("ServiceFilter", "service_filter", TEXT),
    Field("TagFilter", "tag_filter", TEXT),
    Field("Version", "version", INTEGER),
    Field("LTime", "lamport_time", INTEGER),
)


class _Wire(msgspec.Struct, omit_defaults=True):
    ID: str
    n: str
    v: int
    p: bytes | None = None
    nf: str = ""
    sf: str = ""
    tf: str = ""


_encoder = msgspec.msgpack.Encoder()
_decoder = msgspec.msgpack.Decoder(_Wire)


def encode_user_event(event: UserEvent) -> bytes:
    """Encodes a user event as the payload of a Serf event."""
    return _encoder.encode(
        _Wire(
            event.id, event.name, event.version, event.payload or None,
            event.node_filter, event.service_filter, event.tag_filter,
        )
    )  # fmt: skip


def decode_user_event(data: bytes, lamport_time: int) -> UserEvent:
    """Decodes a user event from the payload of a Serf event. Raises DecodeError."""
    try:
        wire = _decoder.decode(data)
    except (msgspec.MsgspecError, RecursionError) as error:
        raise DecodeError(f"unreadable user event: {error}") from error
    return UserEvent(wire.ID, wire.n, wire.p or b"", wire.nf, wire.sf, wire.tf, wire.v, lamport_time)
