"""Who wrote an entry of the log, and when: it stands before the command, for the history of keys.

    0xC1 · milliseconds since 1970 (8 bytes) · length (2 bytes) · records.history.Author in msgpack · command

Numbers are big-endian. No msgpack begins with 0xC1, so entries without a signature begin with their command. The
leader's clock counts. There are signatures as long as the history is kept, so all servers know them: what begins it
(``HistoryKeep``) is not written before.
"""

from __future__ import annotations

from struct import Struct

MARK = 0xC1
_HEAD = Struct(">BQH")
_BEGIN = _HEAD.size
_pack, _unpack = _HEAD.pack, _HEAD.unpack_from
UNSIGNED = (0, b"")


def signature(by: bytes, at: int) -> bytes:
    """Belongs before a command."""
    return _pack(MARK, at, len(by)) + by


def signed(command: bytes, by: bytes, at: int) -> bytes:
    return signature(by, at) + command


def signature_of(data: bytes) -> tuple[int, bytes]:
    """When it was written, and by whom; (0, b"") if that is unknown."""
    if not data or data[0] != MARK:
        return UNSIGNED
    _, at, length = _unpack(data)
    return at, data[_BEGIN : _BEGIN + length]


def without_signature(data: bytes) -> bytes:
    """The command alone."""
    if not data or data[0] != MARK or len(data) < _BEGIN:
        return data
    return data[_BEGIN + _unpack(data)[2] :]


def signed_like(command: bytes, data: bytes) -> bytes:
    """Another command, or another layout of it, with the signature of ``data``."""
    return data[: len(data) - len(without_signature(data))] + command


def signed_at(data: bytes, at: int) -> bytes:
    """The same with another time, if there is one."""
    return data[:1] + at.to_bytes(8, "big") + data[9:] if data and data[0] == MARK else data
