"""Checks a command before it enters the Raft log, because every server stops at an entry that it cannot apply."""

from collections.abc import Sequence
from functools import cache
from typing import Any, get_args

import msgspec

from pyconsul.codec import go_json
from pyconsul.errors import CallerError, DecodeError
from pyconsul.formats import FORMAT
from pyconsul.model.kv import TTL_MS_MAX
from pyconsul.state.fsm import commands as c
from pyconsul.state.fsm.state_stream import decode_rows
from pyconsul.state.key_expiry import CLOCK, READING
from pyconsul.state.store import CHECK_CHANGES, HISTORY, INDEX_TABLE, KEYS, SERVICE_LOSSES, Store
from pyconsul.state.table import Part
from pyconsul.storage.segment import MAX_PAYLOAD_BYTES

KEY_WRITES = frozenset({c.KVSet, c.KVCas, c.KVLock, c.KVUnlock, c.KVDelete, c.KVDeleteCas, c.KVDeleteTree})
"""The commands that need no checks: their fields are bytes, strings and numbers that the API has parsed."""

COMMAND_BYTES_MAX = MAX_PAYLOAD_BYTES - 1024
"""The largest encoded command. The margin leaves room for the message that carries the entry to a follower."""

RESTORED_INDEX_MAX = 2**63 - 1
"""The highest index that a restored snapshot may have. Later indexes count on from it, and must fit into 64 bits."""

RECOVERY_BUMP_MAX = 2**32
"""The most indexes that a recovery may skip, for the same reason."""

TIME_MS_MAX = 2**43
"""The highest time on the key clock or since 1970, in milliseconds: 278 years. As nanoseconds it fits into 64 bits."""

DEPTH_MAX = go_json.DEPTH_MAX + 20
"""The deepest nesting that a command may have: that of a JSON body, plus the records around it.

Decoding and comparing are recursive, so whether they succeed with much deeper values depends on the stack and on the
version of Python.
"""

_TOO_DEEP = f"it is nested more than {DEPTH_MAX} levels deep"
_SCALARS = frozenset({str, bytes, int, float, bool, type(None)})


def as_logged(data: bytes) -> Any:
    """Decodes and checks an encoded command, and returns it as followers will see it. Raises CallerError.

    The leader must apply the returned command, as its followers do. The original object may differ from it, by an
    integer for a float or a tuple for a list, or may share a dict that changes later.
    """
    if len(data) > COMMAND_BYTES_MAX:
        raise _refused(f"with {len(data)} bytes it is too large for an entry of the Raft log")
    try:
        command = c.decode(data)
    except DecodeError as error:
        raise _refused(str(error.__cause__)) from error
    except RecursionError as error:
        raise _refused(_TOO_DEEP) from error
    check_command(command)
    return command


def check_command(command: c.Command[Any]) -> None:
    """Checks that every server can apply this decoded command and save the resulting state, or raises CallerError."""
    if type(command) is c.FormatSet and command.number > FORMAT:
        raise _refused(f"the leader does not read data format {command.number}")
    if type(command) is c.RestoreEnd and command.index > RESTORED_INDEX_MAX:
        raise _refused(f"the index of the snapshot is above {RESTORED_INDEX_MAX}")
    if type(command) is c.RecoveryEnd and not 0 <= command.bump <= RECOVERY_BUMP_MAX:
        raise _refused(f"a recovery must skip between 0 and {RECOVERY_BUMP_MAX} indexes")
    if type(command) is c.ExpiringTxn:
        _check_times(command.ttls_ms, TTL_MS_MAX)
        _check_times((command.reading, command.wall_ms), TIME_MS_MAX)
    if type(command) is c.KVExpire:
        _check_times((command.reading,), TIME_MS_MAX)
    _check_untyped(_restored_rows(command) if type(command) is c.RestorePiece else [command])


def _check_times(times_ms: Sequence[int], most: int) -> None:
    if times_ms and not 0 <= min(times_ms) <= max(times_ms) <= most:
        raise _refused(f"a time of a key with a TTL is not between 0 and {most} ms")


def _restored_rows(piece: c.RestorePiece) -> list[Any]:
    """Returns the rows of a restore's piece if they have untyped fields, and otherwise an empty list.

    Raises CallerError if the piece is unreadable.
    """
    part = _restorable_parts().get(piece.kind)
    if part is None:
        raise _refused(f"a restore has no rows of kind {piece.kind}")
    try:
        rows = decode_rows(piece.rows, part)
    except DecodeError as error:
        raise _refused(str(error)) from error
    except RecursionError as error:
        raise _refused(_TOO_DEEP) from error
    if piece.kind == KEYS:
        _check_times([entry.expiry.deadline for entry in rows if entry.expiry], TIME_MS_MAX)
    elif piece.kind == INDEX_TABLE:
        _check_times([value for name, value in rows if name in (CLOCK, READING)], TIME_MS_MAX)
    return rows if _is_untyped(part.row_type) else []


@cache
def _restorable_parts() -> dict[int, Part]:
    """Returns the parts of the state that a restore may fill. The key and status histories begin anew instead."""
    return {kind: part for kind, part in Store().parts.items() if kind not in (HISTORY, CHECK_CHANGES, SERVICE_LOSSES)}


def _check_untyped(values: Sequence[Any]) -> None:
    """Checks that all untyped fields hold only scalars, lists and maps, to a limited depth, or raises CallerError."""
    for _ in range(DEPTH_MAX):
        inner: list[Any] = []
        for value in values:
            kind: Any = type(value)
            if kind in _SCALARS:
                continue
            if kind is list:
                inner += value
            elif kind is dict:
                inner += (*value, *value.values())
            elif isinstance(value, msgspec.Struct):
                for name in _untyped_fields(kind):
                    inner.append(getattr(value, name))
            else:
                raise _refused(f"it has a value of type {kind.__name__}")
        if not inner:
            return
        values = inner
    raise _refused(_TOO_DEEP)


@cache
def _untyped_fields(record: Any) -> tuple[str, ...]:
    return tuple(field.name for field in msgspec.structs.fields(record) if _is_untyped(field.type))


@cache
def _is_untyped(kind: Any) -> bool:
    """Returns whether ``Any`` occurs anywhere in this type."""
    if isinstance(kind, type) and issubclass(kind, msgspec.Struct):
        return bool(_untyped_fields(kind))
    return kind is Any or any(map(_is_untyped, get_args(kind)))


def _refused(why: str) -> CallerError:
    return CallerError(f"the write cannot be stored: {why}")
