"""Keys and values."""

from __future__ import annotations

from base64 import b64decode
from collections.abc import AsyncIterator
from typing import Any, NamedTuple

from pyconsul.client.http.client import Answer
from pyconsul.client.requests import MISSING, Requests, objects, status_error
from pyconsul.client.transport import Query

Value = bytes | str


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

    ``modify_index``: when it was last changed, for ``cas``. ``session``: who has locked it.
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

    ``before`` and ``after`` are None when there was no key, and when the value is not kept. ``times``: so many quick
    changes in a row. ``size`` and ``flags``: what the key had after it. ``way``: ``kv``, ``txn``, ``session`` or
    ``undo``.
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
    """What an undo would do. ``values``: what keys become; None: it is deleted. ``left``: the keys that cannot be
    brought back, and why. Give ``to`` and ``cas`` to ``undo`` to have just this done."""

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
    """Reads are those of the leader; ``stale``: any server may answer from what it has, which may be old."""

    def __init__(self, requests: Requests) -> None:
        self._requests = requests

    async def get(self, key: str, *, stale: bool = False, at: Moment | None = None) -> bytes | None:
        """The value; None if there is no such key. ``at``: as it was at an index, a duration ago (``"2h"``, ``"3d"``),
        or at a time (``"2026-12-23T14:02:00Z"``)."""
        entry = await self.entry(key, stale=stale, at=at)
        return None if entry is None else entry.value

    async def entry(self, key: str, *, stale: bool = False, at: Moment | None = None) -> Entry | None:
        if at is None:
            found = _entries(await self._requests.read(_path(key), _query(stale)))
        else:
            _path(key)
            found = await self._former(key, (("at", str(at)), *_query(stale)))
        return found[0] if found else None

    async def _former(self, key: str, query: Query) -> Entries:
        """Raises StatusError if the history does not know."""
        answer = await self._requests.read(f"/v1/history/{key}", query)
        if answer.status == MISSING and answer.body:
            raise status_error(answer)
        return _entries(answer)

    async def put(self, key: str, value: Value, *, flags: int = 0) -> None:
        await self._write(key, value, flags)

    async def cas(self, key: str, value: Value, index: int, *, flags: int = 0) -> bool:
        """Writes if the key was last changed at ``index``; 0: if there is no such key. Returns whether it did."""
        return await self._write(key, value, flags, ("cas", str(index)))

    async def _write(self, key: str, value: Value, flags: int, *query: tuple[str, str]) -> bool:
        if flags:
            query = (*query, ("flags", str(flags)))
        return _is_true(await self._requests.send("PUT", _path(key), query, encoded(value)))

    async def delete(self, key: str, *, index: int | None = None) -> bool:
        """With ``index``, only if the key was last changed there. Returns whether the key is gone."""
        query = () if index is None else (("cas", str(index)),)
        return _is_true(await self._requests.send("DELETE", _path(key), query))

    async def delete_all(self, prefix: str) -> None:
        """All keys that begin with the prefix; an empty one deletes everything."""
        await self._requests.send("DELETE", f"/v1/kv/{prefix}", (("recurse", ""),))

    async def history(self, key: str, *, recurse: bool = False, limit: int = 100) -> FormerChanges:
        """Who changed a key, and what it was: the newest change first. ``recurse``: of all keys that begin with it."""
        found: FormerChanges = []
        following = ""
        while len(found) < limit:
            query = [("limit", str(min(limit - len(found), 1000))), *([("recurse", "")] if recurse else [])]
            if following:
                query.append(("before", following))
            answer = (await self._requests.send("GET", f"/v1/history/{key}", query)).json_object()
            found += map(_former_change, answer["Changes"])
            following = answer["Next"]
            if not following:
                break
        return found

    async def plan_undo(self, key: str, *, to: Moment | None = None, recurse: bool = False) -> UndoPlan:
        """What ``undo`` would do, and what it would leave. Nothing is changed."""
        plan = (await self._requests.send("GET", f"/v1/undo/{key}", _undo_query(to, recurse))).json_object()
        values = {each["Key"]: _former_value(each["After"]) for each in plan["Changes"]}
        return UndoPlan(values, {each["Key"]: each["Why"] for each in plan["Left"]}, plan["To"], plan["Index"])

    async def undo(self, key: str, *, to: Moment | None = None, recurse: bool = False, cas: int | None = None) -> Names:
        """Brings a key back to a moment, or undoes its last change; ``recurse``: all keys that begin with it. Returns
        the keys that it changed. Raises StatusError if somebody changes one of them meanwhile, or has done so since the
        plan that ``cas`` is of."""
        query = [("facts", ""), *_undo_query(to, recurse), *([("cas", str(cas))] if cas is not None else [])]
        answer = await self._requests.send("PUT", f"/v1/undo/{key}", query)
        return [each["Key"] for each in answer.json_object()["Changes"]]

    async def forget(self, key: str, *, recurse: bool = False) -> None:
        """Drops the former values of a key on all servers; ``recurse``: of all keys that begin with it."""
        await self._requests.send("DELETE", f"/v1/history/{key}", (("recurse", ""),) if recurse else ())

    async def list(self, prefix: str = "", *, stale: bool = False, at: Moment | None = None) -> Entries:
        """All entries whose keys begin with the prefix, sorted by key. ``at``: as for ``get``."""
        if at is not None:
            return await self._former(prefix, (("recurse", ""), ("at", str(at)), *_query(stale)))
        return _entries(await self._requests.read(f"/v1/kv/{prefix}", (("recurse", ""), *_query(stale))))

    async def keys(self, prefix: str = "", separator: str = "", *, stale: bool = False) -> Names:
        """Keys without their values. With a separator, those that go on behind it are named once, up to it."""
        query = [("keys", ""), *_query(stale)]
        if separator:
            query.append(("separator", separator))
        answer = await self._requests.read(f"/v1/kv/{prefix}", query)
        return [] if answer.status == 404 else answer.json_strings()

    async def watch(self, prefix: str = "") -> AsyncIterator[Change]:
        """First every key that there is, then each change, for ever.

        No change is missed, whatever happens to the agent in between: of several changes of a key in a short time, the
        last one is told.
        """
        known: dict[str, Entry] = {}
        async for answer in self._requests.watch(f"/v1/kv/{prefix}", (("recurse", ""),)):
            found = {entry.key: entry for entry in _entries(answer)}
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


def _is_true(answer: Answer) -> bool:
    return answer.body.strip() == b"true"


def _entries(answer: Answer) -> Entries:
    return [entry_of(pair) for pair in objects(answer)]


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
