"""The audit header: who wrote a log entry, and when. It precedes the command, for the key history.

    0xC1 · milliseconds since 1970 (8 bytes) · length (2 bytes) · model.history.Author in msgpack · command

Numbers are big-endian. No msgpack value begins with 0xC1, so entries without a header begin with their command. The
time is the leader's. Headers are written while the history is on, and ``HistoryKeep`` turns it on only when all
servers support them. From format 5 on, writes to the catalog have one too, for the status history. The entries into
which a large delete is split (server/replication/cascading_deletes.py) have none.
"""

from struct import Struct

MARK = 0xC1
_HEAD = Struct(">BQH")
_BEGIN = _HEAD.size
_pack, _unpack = _HEAD.pack, _HEAD.unpack_from
NO_HEADER = (0, b"")


def encode_header(by: bytes, at: int) -> bytes:
    """Encodes the audit header that precedes a command in a log entry: the author ``by`` and the time ``at``."""
    return _pack(MARK, at, len(by)) + by


def with_header(command: bytes, by: bytes, at: int) -> bytes:
    return encode_header(by, at) + command


def parse_header(data: bytes) -> tuple[int, bytes]:
    """Returns the time and the encoded author from a log entry's audit header, or (0, b"") if it has none."""
    if not data or data[0] != MARK:
        return NO_HEADER
    _, at, length = _unpack(data)
    return at, data[_BEGIN : _BEGIN + length]


def without_header(data: bytes) -> bytes:
    """Strips the audit header, if any, from a log entry, and returns the encoded command."""
    if not data or data[0] != MARK or len(data) < _BEGIN:
        return data
    return data[_BEGIN + _unpack(data)[2] :]


def with_header_of(command: bytes, data: bytes) -> bytes:
    """Prefixes the command with the header of the entry ``data``."""
    return data[: len(data) - len(without_header(data))] + command


def with_timestamp(data: bytes, at: int) -> bytes:
    """Replaces the time in the entry's header, if it has one."""
    return data[:1] + at.to_bytes(8, "big") + data[9:] if data and data[0] == MARK else data
