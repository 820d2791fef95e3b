"""Encodes and decodes datagrams with their layers. From the outside: label, encryption, CRC, compression, compound.

Any input gives messages or a DecodeError. Each layer is removed only once and in this order. Nested layers would let a
few bytes cause a lot of work.
"""

import zlib
from collections.abc import Callable, Sequence

import msgspec

from pyconsul.errors import DecodeError, OverBudgetError, detached
from pyconsul.gossip.keyring import OVERHEAD, Keyring
from pyconsul.gossip.lzw import Pause, compress, decompress, no_pause
from pyconsul.gossip.messages import COMPOUND, COMPRESS, HAS_CRC, HAS_LABEL, SimpleMessage, UserMessage, decode_simple
from pyconsul.gossip.msgpack_codec import pack, raw_at

PACKET_BUDGET = 1400  # The size in bytes up to which an outgoing datagram is filled.
COMPOUND_HEADER = 2
COMPOUND_ENTRY = 2
COMPOUND_PARTS_MAX = 255
# The size limit of an incoming datagram, also after decompression. Serf's longest message has 9 KiB.
RECEIVED_MAX = 16 * 1024
COMPRESS_HEAD = pack({"Algo": 0, "Buf": b""})[:-1]
COMPRESS_SIZE_MIN = 64  # Compression rarely shortens smaller messages: its wrapper alone takes up to 16 bytes.


class Security(msgspec.Struct):
    """The settings for encryption and the label. ``ring`` may change its keys at any time.

    ``nonce(n)`` returns n unpredictable bytes. ``version``: the encryption version for sending; both are accepted.

    Encryption also authenticates the label, and on streams the frame's header.
    """

    nonce: Callable[[int], bytes]
    ring: Keyring | None = None
    label: bytes = b""
    verify_incoming: bool = True
    verify_outgoing: bool = True
    version: int = 1

    @property
    def enabled(self) -> bool:
        return self.ring is not None and bool(self.ring.keys)

    @property
    def overhead(self) -> int:
        """The largest number of bytes that the label and encryption add to a datagram."""
        sealed = OVERHEAD[self.version] if self.enabled and self.verify_outgoing else 0
        return sealed + (2 + len(self.label) if self.label else 0)


def add_label(data: bytes, label: bytes) -> bytes:
    return bytes((HAS_LABEL, len(label))) + label + data if label else data


def strip_label(data: bytes, label: bytes) -> bytes:
    """Removes a packet's label. Raises DecodeError unless it equals ``label``, which is empty if none is expected."""
    if not data:
        raise DecodeError("empty packet")
    found = b""
    if data[0] == HAS_LABEL:
        if len(data) < 2 or data[1] == 0 or len(data) < 2 + data[1]:
            raise DecodeError("bad label header")
        found = data[2 : 2 + data[1]]
        data = data[2 + data[1] :]
    if found != label:
        raise DecodeError("packet with a wrong or missing label")
    return data


def add_crc(data: bytes) -> bytes:
    return bytes((HAS_CRC,)) + zlib.crc32(data).to_bytes(4, "big") + data


def strip_crc(data: bytes) -> bytes:
    if len(data) >= 5 and data[0] == HAS_CRC:
        if zlib.crc32(data[5:]) != int.from_bytes(data[1:5], "big"):
            raise DecodeError("wrong checksum of a packet")
        return data[5:]
    return data


def add_compression(data: bytes, pause: Pause = no_pause) -> bytes:
    return bytes((COMPRESS,)) + pack({"Algo": 0, "Buf": compress(data, pause)})


def compressed_part(body: bytes | bytearray) -> bytes | None:
    """Extracts the LZW data from a compress message without its type byte. Returns None if the message is incomplete.

    Raises DecodeError. Only the canonical encoding of the map is accepted, so that a peer cannot add anything to it.
    """
    if not COMPRESS_HEAD.startswith(body[: len(COMPRESS_HEAD)]):
        raise DecodeError("unknown compression algorithm")
    span = raw_at(body, len(COMPRESS_HEAD))
    return bytes(body[slice(*span)]) if span is not None and len(body) >= span[1] else None


def remove_compression(body: bytes, size_max: int) -> bytes:
    """Decompresses a compress message, given without its type byte. Raises DecodeError."""
    part = compressed_part(body)
    if part is None:
        raise DecodeError("compressed message cut short")
    return decompress(part, size_max)


def make_compound(messages: Sequence[bytes]) -> bytes:
    """Combines up to 255 messages into one compound message."""
    lengths = b"".join(len(message).to_bytes(2, "big") for message in messages)
    return b"".join((bytes((COMPOUND, len(messages))), lengths, *messages))


def split_compound(body: bytes) -> list[bytes]:
    """Splits a compound message, given without its type byte, into its parts. Truncated parts are dropped.

    Raises DecodeError if the table of lengths is truncated.
    """
    if not body or len(body) < 1 + 2 * body[0]:
        raise DecodeError("compound message cut short")
    position = 1 + 2 * body[0]
    parts: list[bytes] = []
    for index in range(body[0]):
        length = int.from_bytes(body[1 + 2 * index : 3 + 2 * index], "big")
        if position + length > len(body):
            break
        parts.append(body[position : position + length])
        position += length
    return parts


class Packet(msgspec.Struct, frozen=True):
    """A decoded datagram: its valid messages in order, and the errors of its invalid parts."""

    messages: list[SimpleMessage | UserMessage]
    errors: list[DecodeError]


def open_packet(data: bytes, security: Security) -> bytes:
    """Removes label, encryption and CRC. Raises DecodeError."""
    data = strip_label(data, security.label)
    if security.ring is not None and security.enabled:
        try:
            data = security.ring.decrypt(data, security.label)
        except DecodeError:
            if security.verify_incoming:
                raise
    return strip_crc(data)


def decode_packet(data: bytes, security: Security) -> Packet:
    """Decodes a datagram. Raises DecodeError if nothing can be read; otherwise the result lists any invalid parts."""
    if len(data) > RECEIVED_MAX:
        raise OverBudgetError(f"datagram of {len(data)} bytes")
    data = open_packet(data, security)
    if data[:1] == bytes((COMPRESS,)):
        data = remove_compression(data[1:], RECEIVED_MAX)
    if data[:1] != bytes((COMPOUND,)):
        return Packet([decode_simple(data)], [])
    packet = Packet([], [])
    for part in split_compound(data[1:]):
        try:
            packet.messages.append(decode_simple(part))
        except DecodeError as error:
            packet.errors.append(detached(error))
    if packet.errors and not packet.messages:
        raise detached(packet.errors[0])
    return packet


def encode_packet(messages: Sequence[bytes], security: Security, crc: bool, compression: bool) -> bytes:
    """Encodes messages as one datagram.

    ``crc`` adds a checksum. Set it only if the destination is known to support protocol version 5 or later.
    """
    data = messages[0] if len(messages) == 1 else make_compound(messages)
    if compression and len(data) >= COMPRESS_SIZE_MIN:
        shorter = add_compression(data)
        if len(shorter) < len(data):
            data = shorter
    if crc:
        data = add_crc(data)
    if security.ring is not None and security.enabled and security.verify_outgoing:
        data = security.ring.encrypt(data, security.label, security.version, security.nonce)
    return add_label(data, security.label)
