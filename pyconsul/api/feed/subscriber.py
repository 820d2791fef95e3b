"""What the publisher needs to know of a subscription: what it follows, who may see that, and its wire format."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Hashable
from typing import Any, Protocol

import msgspec

from pyconsul.acl.resolver import ResolvedToken
from pyconsul.api.acl_filter import AclFilter
from pyconsul.api.load_meter import UNKNOWN_ROUTE, RequestLabel
from pyconsul.errors import NoLeaderError, PyconsulError
from pyconsul.server.backend import ReadMode
from pyconsul.state.changes.feed import Source
from pyconsul.state.store import Store


class ResetError(PyconsulError):
    """The subscriber must discard its view and subscribe again."""


class StateReplacedError(ResetError):
    """A restore, or a snapshot from the leader, has replaced the whole state."""


class SentAwayError(NoLeaderError):
    """This server is too sick for the subscriber, which must subscribe at another one."""


class Subject(Protocol):
    """What a subscriber follows."""

    def authorize(self, access: ResolvedToken) -> None:
        """Raises CallerError if the token may not subscribe."""

    def scope(self, access: ResolvedToken) -> Hashable:
        """Equal for tokens for which ``visible`` has the same results. True if it never removes anything."""

    def visible(self, acl_filter: AclFilter, item: Any) -> Any:
        """The item itself if the token may read all of it, a copy with the readable parts, or None."""


class ItemSubject(Subject, Protocol):
    """The items of one topic."""

    def source(self, store: Store) -> Source: ...


class WireFormat(Hashable, Protocol):
    """Encodes events. Subscribers with the same format object share the bytes."""

    @property
    def new_snapshot(self) -> bytes:
        """The message that makes a subscriber discard its view."""

    def identity(self, item: Any) -> Hashable:
        """What a subscriber stores the item under."""

    def upsert(self, index: int, item: Any) -> bytes: ...

    def removal(self, index: int, item: Any) -> bytes: ...

    def event(self, index: int, changes: list[bytes]) -> bytes:
        """One message with these upserts and removals, or with none. Raises ResetError if it is too large."""

    def snapshot(self, index: int, upserts: list[bytes]) -> bytes:
        """The messages for a part of a snapshot."""

    def end_of_snapshot(self, index: int) -> bytes: ...


class EventSink(Protocol):
    """Where the bytes go. While any are unsent, nothing more is written until ``Subscription.drained`` is called."""

    @property
    def unsent_bytes(self) -> int: ...

    def write(self, data: bytes) -> None: ...


class BufferedStream:
    """An ``EventSink`` for the body of an HTTP response. ``ending``: why it has ended, if it has."""

    __slots__ = ("_changed", "_unsent", "ending")

    def __init__(self) -> None:
        self.ending: Exception | None = None
        self._unsent: list[bytes] = []
        self._changed = asyncio.Event()

    @property
    def unsent_bytes(self) -> int:
        return sum(map(len, self._unsent))

    def write(self, data: bytes) -> None:
        self._unsent.append(data)
        self._changed.set()

    def end(self, error: Exception) -> None:
        self.ending = error
        self._changed.set()

    async def read(self) -> bytes:
        """Waits for what is written next; b"" at the end."""
        while not self.unsent_bytes and self.ending is None:
            self._changed.clear()
            await self._changed.wait()
        unsent, self._unsent = self._unsent, []
        return b"".join(unsent)


class Subscriber(msgspec.Struct, frozen=True):
    """``secret``: of its token. ``index``: that of the view it already has; 0: none.

    ``on_end`` gets the reason, at most once: ResetError, SentAwayError, or why the subscription was refused.
    """

    subject: Subject
    format: WireFormat
    secret: str
    index: int
    stream: EventSink
    on_end: Callable[[Exception], None]
    timeline: str | None = None
    """That of ``index`` (state/changes/timeline.py). Empty: it does not know it. None: it ignores timelines."""
    mode: ReadMode = ReadMode.STALE
    """Decides how sick this server may get."""
    label: RequestLabel = RequestLabel("", "", "", "", UNKNOWN_ROUTE)
