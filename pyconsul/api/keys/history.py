"""``/v1/history/`` and ``/v1/undo/``: former values of keys, and restoring them. HTTP reference, "History of keys".

Consul has no such endpoints. The history is read in a thread, because that is slow.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Callable, Iterable, Iterator
from typing import Any, TypeVar

import msgspec

from pyconsul.api.call import Call
from pyconsul.api.endpoint import Read, Route, Write
from pyconsul.api.guards import filtered
from pyconsul.api.keys.audit import BY_UNDO, audit_header
from pyconsul.api.keys.kv import may_list
from pyconsul.api.keys.point_in_time import index_of
from pyconsul.api.schemas import ANY_OBJECT, DONE, list_of
from pyconsul.api.state_query import read_head
from pyconsul.api.warning_head import unlogged_head
from pyconsul.codec import json
from pyconsul.codec.numbers import parse_uint
from pyconsul.codec.quote import quote
from pyconsul.codec.times import format_time
from pyconsul.codec.utf8 import to_text
from pyconsul.errors import CallerError, DecodeError
from pyconsul.model.history import Author
from pyconsul.model.kv import KVEntry, encode_entries
from pyconsul.net.http.response import JSON_HEAD, RAW_HEAD, TRUE, Response, StreamedResponse
from pyconsul.net.http.streaming import in_parts
from pyconsul.server.backend import ReadMeta
from pyconsul.state.fsm.commands import HistoryForget, KVOp, Txn
from pyconsul.state.history_reader import (
    TOO_LARGE,
    HistoryReader,
    KeyVersion,
    NotRetainedError,
    PageCursor,
    Revision,
    UndoPlan,
    UndoStep,
    next_cursor,
)
from pyconsul.system.work_thread import WorkThread

T = TypeVar("T")

OFF = (
    "there is no history of keys: it is switched off (key_history.enabled), or begins some time after all servers "
    "were upgraded (key_history.upgrade_delay)"
)
CHANGES_DEFAULT = 100
CHANGES_MAX = 1000
PAGE_BYTES = 8 << 20
"""A page of changes ends after this many bytes of values."""
UNDO_BATCH_KEYS = 2000
"""Keys per Raft log entry: applying one must not block the event loop for long."""
UNDO_BATCH_BYTES = 8 << 20

reading = WorkThread("history")
_author_of = msgspec.msgpack.Decoder(Author).decode


async def _require_history(call: Call) -> ReadMeta:
    """Waits as the consistency mode requires. Raises CallerError if the history is disabled."""
    meta = await call.api.consensus.read(call.options.mode)
    if not call.api.consensus.store.history.on:
        raise CallerError(OFF, 404)
    return meta


async def _past(call: Call) -> tuple[HistoryReader, ReadMeta]:
    """The history of the requested keys, filtered by ACLs. Raises CallerError if the history is disabled."""
    meta = await _require_history(call)
    store = call.api.consensus.store
    recurse, allows = "recurse" in call.query, call.access.allows
    if recurse:
        may_list(call)
    return HistoryReader(store, call.argument, recurse, lambda key: allows("key:read", key)), meta


async def _read(work: Callable[[], T]) -> T:
    """Runs ``work`` in the history thread. Raises CallerError (404) for what the history does not retain."""
    try:
        return await reading.run(work)
    except NotRetainedError as error:
        raise CallerError(str(error), 404) from error


def _may_write(call: Call) -> None:
    call.access.require("key_prefix:write" if "recurse" in call.query else "key:write", call.argument)


# Reads


async def history(call: Call) -> Response:
    """The changes, or with ``at`` the keys as they were."""
    past, meta = await _past(call)
    head = read_head(past.index, meta)
    if "at" in call.query:
        return await _read(lambda: _entries_at(call, past, head))
    return await _read(lambda: Response(200, _changes(call, past), JSON_HEAD + head, True))


def _changes(call: Call, past: HistoryReader) -> bytes:
    query = call.query
    separator, with_values = query.raw("separator"), "facts" not in query
    cursor: PageCursor | None = None
    if "latest" in query:
        found = past.latest(_limit(call, CHANGES_MAX), separator, only_deleted="deleted" in query)
    else:
        before = _parse_cursor(query.get("before"))
        found, cursor = past.changes(_limit(call, CHANGES_DEFAULT), before, separator)
        length = _page_length(found) if with_values else len(found)
        if length < len(found):
            found = found[:length]
            cursor = next_cursor(found, before)
    since = {"Index": past.since, "Time": _time(past.since_at)}
    following = "" if cursor is None else f"{cursor.at}+{cursor.shown}"
    parts = b",".join(json.encode(_serialize_change(each, with_values)) for each in found)
    return b'{"Since":%b,"Next":%b,"Changes":[%b]}' % (json.encode(since), json.encode(following), parts)


def _limit(call: Call, default: int) -> int:
    return min(_number(call, "limit") or CHANGES_MAX, CHANGES_MAX) if "limit" in call.query else default


def _number(call: Call, name: str) -> int:
    try:
        return parse_uint(call.query.get(name))
    except DecodeError as error:
        raise CallerError(f"{name}: {error}") from error


def _parse_cursor(text: str) -> PageCursor | None:
    """Parses the pagination cursor: an index, or the value of ``Next``."""
    if not text:
        return None
    index, plus, shown = text.partition("+" if "+" in text else " ")  # a plus that was not escaped is a space
    try:
        return PageCursor(parse_uint(index), parse_uint(shown)) if plus else PageCursor(parse_uint(index) - 1, 0)
    except DecodeError as error:
        raise CallerError(f"before: {quote(text)} is neither an index nor what Next said") from error


def _page_length(found: list[Revision]) -> int:
    size = 0
    for number, each in enumerate(found):
        size += sum(len(known.value or b"") for known in (each.before, each.after) if known is not None)
        if size > PAGE_BYTES:
            return max(1, number)
    return len(found)


def _serialize_change(shown: Revision, with_values: bool) -> dict[str, Any]:
    change = shown.change
    by = _author_of(change.by) if change.by else Author()
    return {
        "Key": to_text(change.key),
        "Index": change.index,
        "Time": _time(change.at),
        "By": {"AccessorID": by.accessor, "Name": by.name, "Address": by.address},
        "Way": by.way,
        "Before": _serialize_value(shown.before, with_values),
        "After": _serialize_value(shown.after, with_values),
        "Count": change.count,
        "First": {"Index": change.first_index, "Time": _time(change.first_at)},
    }


def _serialize_value(known: KeyVersion | None, with_value: bool) -> dict[str, Any] | None:
    if known is None:
        return None
    return {"Value": known.value if with_value else None, "Size": known.size, "Flags": known.flags}


def _time(at_ms: int) -> str:
    return format_time(at_ms * 1_000_000)


def _entries_at(call: Call, past: HistoryReader, head: bytes) -> Response:
    """The keys as they were at the time ``at``."""
    index = index_of(call.query.get("at"), past, call.api.clock.wall())
    entries, unknown = [], []
    for key, was in past.state(index):
        if isinstance(was, KeyVersion) and was.value is not None:
            entries.append(KVEntry(key, was.value, was.flags, was.create_index, was.modify_index))
        else:
            unknown.append(f"{quote(key)}: {was if isinstance(was, str) else TOO_LARGE}")
    if "recurse" not in call.query and unknown:
        raise NotRetainedError(unknown[0])
    head += unlogged_head(unknown)
    if not entries:
        return Response(404, b"", head)
    if "raw" in call.query and "recurse" not in call.query:
        return Response(200, entries[0].value, RAW_HEAD + head)
    parts = in_parts(entries, lambda entry: len(entry.value))
    first = next(parts)
    if len(first) == len(entries):
        return Response(200, encode_entries(first), JSON_HEAD + head, True)
    return StreamedResponse(pieces=_stream(first, parts), head=JSON_HEAD + head, is_json=True)


async def _stream(first: list[KVEntry], others: Iterable[list[KVEntry]]) -> AsyncGenerator[bytes, None]:
    yield encode_entries(first)
    for part in others:
        yield encode_entries(part)


# Undo


def _undo(call: Call, past: HistoryReader) -> UndoPlan:
    to = call.query.get("to")
    return past.undo(index_of(to, past, call.api.clock.wall()) if to else past.last_change())


def _encode_undo(undo: UndoPlan, index: int, with_values: bool) -> bytes:
    def encode_change(change: UndoStep) -> bytes:
        now = change.now
        before = None if now is None else KeyVersion(now.value, len(now.value), now.flags, 0, 0)
        return json.encode(
            {
                "Key": to_text(change.key),
                "Before": _serialize_value(before, with_values),
                "After": _serialize_value(change.then, with_values),
            }
        )

    left = [{"Key": to_text(key), "Why": why} for key, why in undo.left]
    changes = b",".join(map(encode_change, undo.changes))
    return b'{"To":%d,"Index":%d,"Changes":[%b],"Left":%b}' % (undo.to, index, changes, json.encode(left))


async def preview_undo(call: Call) -> Response:
    """A dry run of ``undo``."""
    past, meta = await _past(call)
    with_values = "facts" not in call.query
    body = await _read(lambda: _encode_undo(_undo(call, past), past.index, with_values))
    return Response(200, body, JSON_HEAD + read_head(past.index, meta), True)


async def undo(call: Call) -> Response:
    """Restores keys to their former values."""
    past, _ = await _past(call)
    seen = _number(call, "cas") if "cas" in call.query else None

    def plan() -> UndoPlan:
        found = _undo(call, past)
        if seen is not None:
            index, key = past.newest({change.key for change in found.changes})
            if index > seen:
                raise CallerError(f"{quote(key)} was changed since you looked, at index {index}: look again", 409)
        return found

    found = await _read(plan)
    done = 0
    for part in _batches(found.changes):
        result = await call.api.consensus.write(
            Txn([_operation(change) for change in part]), audit_header(call, BY_UNDO)
        )
        if result.errors:
            so_far = f" ({done} keys were brought back before)" if done else ""
            raise CallerError(f"nothing was undone{so_far}, somebody was faster: {result.errors[0].what}", 409)
        done += len(part)
    with_values = "facts" not in call.query
    body = await _read(lambda: _encode_undo(found, past.index, with_values))
    return Response(200, body, JSON_HEAD, True)


def _batches(changes: list[UndoStep]) -> Iterator[list[UndoStep]]:
    part: list[UndoStep] = []
    size = 0
    for change in changes:
        length = 0 if change.then is None else change.then.size
        if part and (len(part) == UNDO_BATCH_KEYS or size + length > UNDO_BATCH_BYTES):
            yield part
            part, size = [], 0
        part.append(change)
        size += length
    if part:
        yield part


def _operation(change: UndoStep) -> KVOp:
    """A check-and-set operation: it fails if the key has changed meanwhile."""
    index = 0 if change.now is None else change.now.modify_index
    if change.then is None:
        return KVOp("delete-cas", change.key, index=index)
    return KVOp("cas", change.key, change.then.value or b"", change.then.flags, index)


# Purge


async def forget(call: Call) -> Response:
    """Purges the history of a key, or of a prefix."""
    await _require_history(call)  # otherwise the command would rule out a downgrade, for nothing
    await call.api.consensus.write(HistoryForget(call.argument, "recurse" in call.query))
    return TRUE


ROUTES = (
    Route(
        "/v1/history/{key}",
        GET=Read(
            history,
            "Lists the changes of a key or a folder, or shows it as it was",
            "key:read",
            "recurse at latest deleted separator facts limit before raw",
            {"oneOf": [ANY_OBJECT, list_of(ANY_OBJECT)]},
            guard=filtered,
            statuses={404: "There was no such key, or the history does not know"},
            text=True,
        ),
        DELETE=Write(
            forget,
            "Drops former values of a key or a folder",
            "key:write",
            "recurse",
            DONE,
            guard=_may_write,
            statuses={404: "There is no history"},
        ),
    ),
    Route(
        "/v1/undo/{key}",
        GET=Read(
            preview_undo,
            "Shows what it takes to bring a key or a folder back",
            "key:read",
            "recurse to facts",
            ANY_OBJECT,
            guard=filtered,
            statuses={404: "The history does not know"},
        ),
        PUT=Write(
            undo,
            "Brings a key or a folder back to what it was",
            "key:write",
            "recurse to cas facts",
            ANY_OBJECT,
            guard=_may_write,
            statuses={404: "The history does not know", 409: "Somebody has changed a key since the look"},
        ),
    ),
)
