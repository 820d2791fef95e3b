"""The KV store."""

from __future__ import annotations

from base64 import b64decode
from collections.abc import AsyncIterator
from typing import Any, NamedTuple

from pyconsul.client.http.client import Answer
from pyconsul.client.http.errors import AnswerError, StatusError
from pyconsul.client.requests import MISSING, Requests, objects, status_error
from pyconsul.client.transport import Query

Value = bytes | str

PAGE_SIZE = 1000

CANNOT_ERASE = (
    b"this agent, Consul or an older pyconsul, cannot delete and forget in one step. Nothing was deleted. Delete "
    b"without forget=True; at pyconsul, then call kv.forget()"
)


def encoded(value: Value) -> bytes:
    """Raises TypeError for anything else: 0 and None would otherwise be stored as empty values."""
    if isinstance(value, str):
        return value.encode()
    try:
        return bytes(memoryview(value))
    except TypeError:
        raise TypeError(f"a value is str or bytes, not {type(value).__name__}") from None


class Entry(NamedTuple):
    """A key with its value.

    ``modify_index``: the index of its last change, for ``cas``. ``session``: the session that holds its lock.
    """

    key: str
    value: bytes
    modify_index: int
    flags: int = 0
    session: str = ""

    @property
    def text(self) -> str:
        return self.value.decode()


class Change(NamedTuple):
    """``entry`` is None when the key was deleted."""

    key: str
    entry: Entry | None


class FormerChange(NamedTuple):
    """A change in the history of a key. ``time``: as ``2026-12-23T14:02:11.5Z``. ``by``: the description of the token,
    or the address of the client.

    ``before`` and ``after`` are None when there was no key, and when the value was not retained. ``times``: how many
    changes in quick succession it merges. ``size`` and ``flags``: of the key after the change. ``way``: the kind of
    write, ``kv``, ``txn``, ``session`` or ``undo``.
    """

    key: str
    modify_index: int
    time: str
    by: str
    before: bytes | None
    after: bytes | None
    times: int = 1
    deleted: bool = False
    size: int = 0
    flags: int = 0
    way: str = ""
    address: str = ""


class UndoPlan(NamedTuple):
    """What an undo would do. ``values``: the keys' new values; None: it is deleted. ``left``: the keys that cannot be
    restored, and why. Pass ``to`` and ``cas`` to ``undo`` to apply exactly this plan.
    """

    values: dict[str, bytes | None]
    left: dict[str, str]
    to: int
    cas: int


Entries = list[Entry]
Names = list[str]
FormerChanges = list[FormerChange]
Moment = int | str
"""An index, a duration ago (2h, 3d), or a time (2026-12-23T14:02:00Z)."""


class AsyncKv:
    """Reads are served by the leader. With ``stale``, any server may serve them, and may lag behind."""

    def __init__(self, requests: Requests) -> None:
        self._requests = requests

    async def get(self, key: str, *, stale: bool = False, at: Moment | None = None) -> bytes | None:
        """The value; None if there is no such key. ``at``: as it was at an index, a duration ago (``"2h"``, ``"3d"``),
        or at a time (``"2026-12-23T14:02:00Z"``); raises StatusError if the value of then was not kept."""
        entry = await self.entry(key, stale=stale, at=at)
        return None if entry is None else entry.value

    async def entry(self, key: str, *, stale: bool = False, at: Moment | None = None) -> Entry | None:
        if at is None:
            found = _entries(await self._requests.read(_path(key), _query(stale)))
        else:
            _path(key)
            found = await self._read_history(key, (("at", str(at)), *_query(stale)))
        return found[0] if found else None

    async def _read_history(self, key: str, query: Query) -> Entries:
        """Raises StatusError if the history has no record of that time."""
        response = await self._requests.read(f"/v1/history/{key}", query)
        if response.status == MISSING and response.body:
            raise status_error(response)
        self._requests.warn(response.warnings)
        return _entries(response)

    async def put(self, key: str, value: Value, *, flags: int = 0) -> None:
        await self._write(key, value, flags)

    async def cas(self, key: str, value: Value, index: int, *, flags: int = 0) -> bool:
        """Check-and-set: writes if the key's modify index is ``index``; 0: if it does not exist. Returns whether it
        did.
        """
        return await self._write(key, value, flags, ("cas", str(index)))

    async def _write(self, key: str, value: Value, flags: int, *query: tuple[str, str]) -> bool:
        if flags:
            query = (*query, ("flags", str(flags)))
        return _is_true(await self._requests.send("PUT", _path(key), query, encoded(value)))

    async def delete(self, key: str, *, index: int | None = None, forget: bool = False) -> bool:
        """With ``index``, only if that is the key's modify index. Returns whether the key is gone.

        Its values stay readable in the history. ``forget``: drops them there in the same step; an agent that cannot do
        so deletes nothing, and StatusError is raised.
        """
        _path(key)
        query = () if index is None else (("cas", str(index)),)
        return await self._delete(key, query, forget)

    async def delete_all(self, prefix: str, *, forget: bool = False) -> None:
        """All keys that begin with the prefix; an empty one deletes everything. ``forget``: as for ``delete``."""
        await self._delete(prefix, (("recurse", ""),), forget)

    async def _delete(self, key: str, query: Query, forget: bool) -> bool:
        if not forget:
            return _is_true(await self._requests.send("DELETE", f"/v1/kv/{key}", query))
        response = await self._requests.send("DELETE", f"/v1/erase/{key}", query, refused=MISSING)
        if response.status == MISSING:
            raise StatusError(MISSING, CANNOT_ERASE)
        return _is_true(response)

    async def history(self, key: str, *, recurse: bool = False, limit: int = 100) -> FormerChanges:
        """Who changed a key, and what it was: the newest change first. ``recurse``: of all keys that begin with it."""
        found: FormerChanges = []
        warnings: Names = []
        following = ""
        while len(found) < limit:
            query = [("limit", str(min(limit - len(found), 1000))), *([("recurse", "")] if recurse else [])]
            if following:
                query.append(("before", following))
            response = await self._requests.send("GET", f"/v1/history/{key}", query)
            warnings += response.warnings
            page = response.json_object()
            found += map(_former_change, page["Changes"])
            following = page["Next"]
            if not following:
                break
        self._requests.warn(warnings)
        return found

    async def plan_undo(self, key: str, *, to: Moment | None = None, recurse: bool = False) -> UndoPlan:
        """What ``undo`` would do, and what it would leave. Nothing is changed."""
        plan = (await self._requests.send("GET", f"/v1/undo/{key}", _undo_query(to, recurse))).json_object()
        values = {each["Key"]: _former_value(each["After"]) for each in plan["Changes"]}
        return UndoPlan(values, {each["Key"]: each["Why"] for each in plan["Left"]}, plan["To"], plan["Index"])

    async def undo(self, key: str, *, to: Moment | None = None, recurse: bool = False, cas: int | None = None) -> Names:
        """Restores a key to a point in time, or undoes its last change; ``recurse``: all keys that begin with it.
        Returns the keys that it changed. Raises StatusError if one of them is changed concurrently, or was changed
        since the plan that ``cas`` comes from.
        """
        query = [("facts", ""), *_undo_query(to, recurse), *([("cas", str(cas))] if cas is not None else [])]
        response = await self._requests.send("PUT", f"/v1/undo/{key}", query)
        return [each["Key"] for each in response.json_object()["Changes"]]

    async def forget(self, key: str, *, recurse: bool = False) -> None:
        """Drops the former values of a key on all servers; ``recurse``: of all keys that begin with it."""
        await self._requests.send("DELETE", f"/v1/history/{key}", (("recurse", ""),) if recurse else ())

    async def list(self, prefix: str = "", *, stale: bool = False, at: Moment | None = None) -> Entries:
        """All entries whose keys begin with the prefix, sorted by key. ``at``: as for ``get``; keys whose values of
        then were not kept are left out, and named in warnings of the logger ``pyconsul``.
        """
        if at is not None:
            return await self._read_history(prefix, (("recurse", ""), ("at", str(at)), *_query(stale)))
        return _entries(await self._requests.read(f"/v1/kv/{prefix}", (("recurse", ""), *_query(stale))))

    async def keys(self, prefix: str = "", separator: str = "", *, stale: bool = False) -> Names:
        """Keys without their values. With a separator, keys that continue after it are listed once, up to it."""
        return _names(await self._requests.read(f"/v1/kv/{prefix}", _keys_query(separator, stale)))

    async def iter_entries(
        self, prefix: str = "", *, after: str = "", page_size: int = PAGE_SIZE, stale: bool = False
    ) -> AsyncIterator[Entry]:
        """Yields the entries of ``list`` that sort after the key ``after``, reading ``page_size`` at a time.

        ``list`` is one consistent read; this is one for each page. A key that exists all the time comes exactly once;
        one that is created or deleted meanwhile, at most once. Consul and older servers send all as one page.
        """
        async for response, passed in self._pages(prefix, [("recurse", ""), *_query(stale)], after, page_size):
            for entry in _entries(response):
                if _may_follow(entry.key, passed):
                    yield entry

    async def iter_keys(
        self, prefix: str = "", separator: str = "", *, after: str = "", page_size: int = PAGE_SIZE, stale: bool = False
    ) -> AsyncIterator[str]:
        """Yields the names of ``keys``, in pages as ``iter_entries`` does."""
        async for response, passed in self._pages(prefix, _keys_query(separator, stale), after, page_size):
            for name in _names(response):
                if _may_follow(name, passed):
                    yield name

    async def _pages(self, prefix: str, query: Query, after: str, size: int) -> AsyncIterator[tuple[Answer, bytes]]:
        """Yields each response with its ``after``: one of Consul or an older server also has the keys up to that."""
        from urllib.parse import unquote_to_bytes

        if size < 1:
            raise ValueError(f"page_size must be at least 1, not {size}")
        passed = after.encode("utf-8", "surrogateescape")
        while True:
            page = ("page-size", str(size)), ("after", passed.decode("utf-8", "surrogateescape"))
            response = await self._requests.read(f"/v1/kv/{prefix}", (*query, *page))
            following = unquote_to_bytes(response.headers.get("x-consul-next-after", ""))
            if following and following <= passed:
                raise AnswerError(f"the page after {passed!r} ends with {following!r}: does a proxy ignore the query?")
            yield response, passed
            if not following:
                return
            passed = following

    async def watch(self, prefix: str = "") -> AsyncIterator[Change]:
        """Yields every existing key, then each change, forever.

        The latest state is never missed, even across outages of the agent. Of several changes of a key in a short time,
        only the last may be reported.
        """
        known: dict[str, Entry] = {}
        async for response in self._requests.watch(f"/v1/kv/{prefix}", (("recurse", ""),)):
            found = {entry.key: entry for entry in _entries(response)}
            for key in known.keys() - found.keys():
                yield Change(key, None)
            for key, entry in found.items():
                if known.get(key) != entry:
                    yield Change(key, entry)
            known = found


def _path(key: str) -> str:
    if not key:
        raise ValueError("a key must not be empty")
    return f"/v1/kv/{key}"


def _query(stale: bool) -> tuple[tuple[str, str], ...]:
    return (("stale", ""),) if stale else ()


def _keys_query(separator: str, stale: bool) -> Query:
    return [("keys", ""), *_query(stale), *([("separator", separator)] if separator else [])]


def _names(response: Answer) -> Names:
    return [] if response.status == MISSING else response.json_strings()


def _may_follow(name: str, key: bytes) -> bool:
    """Whether the name may sort after the key. In JSON, U+FFFD stands for any byte that is not UTF-8."""
    known, unknown, _ = name.partition("\ufffd")
    begin = known.encode()
    return begin > key or (bool(unknown) and key.startswith(begin))


def _is_true(response: Answer) -> bool:
    return response.body.strip() == b"true"


def _entries(response: Answer) -> Entries:
    return [entry_of(pair) for pair in objects(response)]


def entry_of(pair: dict[str, Any]) -> Entry:
    value = b64decode(pair.get("Value") or "")
    return Entry(pair["Key"], value, pair["ModifyIndex"], pair.get("Flags", 0), pair.get("Session", ""))


def _former_change(change: dict[str, Any]) -> FormerChange:
    by, after = change["By"], change["After"]
    return FormerChange(
        change["Key"], change["Index"], change["Time"], by["Name"] or by["AccessorID"] or by["Address"],
        _former_value(change["Before"]), _former_value(after), change["Count"], after is None,
        after["Size"] if after else 0, after["Flags"] if after else 0, change["Way"], by["Address"],
    )  # fmt: skip


def _undo_query(to: Moment | None, recurse: bool) -> Query:
    return [*([("recurse", "")] if recurse else []), *([("to", str(to))] if to is not None else [])]


def _former_value(known: dict[str, Any] | None) -> bytes | None:
    if known is None or (known["Value"] is None and known["Size"]):
        return None
    return b64decode(known["Value"] or "")
