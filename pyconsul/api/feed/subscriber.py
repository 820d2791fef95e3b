"""The interfaces through which the change feed's publisher sees a subscriber.

They describe the data that the subscriber follows, how ACLs filter that data, and how events are encoded and sent.
"""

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
    """The signal that a subscriber must discard its copy of the data and subscribe again."""


class StateReplacedError(ResetError):
    """A reset of a subscription because a restore, or a snapshot from the leader, has replaced the whole state."""


class SentAwayError(NoLeaderError):
    """The signal that this server is too unhealthy to serve a subscriber, which must subscribe at another server."""


class Subject(Protocol):
    """The data that a subscriber follows, with the ACL rules for reading it."""

    def authorize(self, access: ResolvedToken) -> None:
        """Checks that the token may subscribe, and raises CallerError if not."""

    def scope(self, access: ResolvedToken) -> Hashable:
        """Returns a cache key that is equal for all tokens for which ``visible`` gives the same results.

        The key is True if ``visible`` hides nothing from this token.
        """

    def visible(self, acl_filter: AclFilter, item: Any) -> Any:
        """Returns the item itself if the token may read all of it, a copy with only the readable parts, or None."""


class ItemSubject(Subject, Protocol):
    """A subject that consists of the items of one topic of the change feed, such as the instances of a service."""

    def source(self, store: Store) -> Source: ...


class WireFormat(Hashable, Protocol):
    """An encoding of the change feed's events. Subscribers with the same format object share the encoded bytes."""

    @property
    def new_snapshot(self) -> bytes:
        """The message that makes a subscriber discard its view."""

    def identity(self, item: Any) -> Hashable:
        """Returns the key under which a subscriber stores the item."""

    def upsert(self, index: int, item: Any) -> bytes: ...

    def removal(self, index: int, item: Any) -> bytes: ...

    def event(self, index: int, changes: list[bytes]) -> bytes:
        """Combines encoded upserts and removals, possibly none, into one message.

        Raises ResetError if the message would be too large.
        """

    def snapshot(self, index: int, upserts: list[bytes]) -> bytes:
        """Combines encoded upserts into the messages for one part of the initial snapshot."""

    def end_of_snapshot(self, index: int) -> bytes: ...


class EventSink(Protocol):
    """The output stream to which a subscription writes its encoded events.

    If the stream has unsent bytes, nothing more is written until ``Subscription.drained`` is called.
    """

    @property
    def unsent_bytes(self) -> int: ...

    def write(self, data: bytes) -> None: ...


class BufferedStream:
    """An ``EventSink`` that buffers events for the body of an HTTP response.

    ``ending`` is the exception that ended the stream, or None while the stream is open. What ``read`` returns counts as
    unsent until the next ``read``, so that nothing is encoded ahead for a client that has stopped reading.
    """

    __slots__ = ("_changed", "_sending_bytes", "_unsent", "ending")

    def __init__(self) -> None:
        self.ending: Exception | None = None
        self._unsent: list[bytes] = []
        self._sending_bytes = 0
        self._changed = asyncio.Event()

    @property
    def unsent_bytes(self) -> int:
        return self._sending_bytes + sum(map(len, self._unsent))

    def write(self, data: bytes) -> None:
        self._unsent.append(data)
        self._changed.set()

    def end(self, error: Exception) -> None:
        self.ending = error
        self._changed.set()

    async def read(self) -> bytes:
        """Waits for data, and returns everything written since the last read, or b"" at the end of the stream."""
        self._sending_bytes = 0
        while not self.unsent_bytes and self.ending is None:
            self._changed.clear()
            await self._changed.wait()
        data, self._unsent = b"".join(self._unsent), []
        self._sending_bytes = len(data)
        return data


class Subscriber(msgspec.Struct, frozen=True):
    """The parameters of a subscription: what to follow, with which token, and where to send the events.

    ``secret`` is the secret of the ACL token. ``index`` is the index of the view that the subscriber already has, or 0
    if it has none. ``on_end`` is called at most once, with the reason why the subscription ended: a ResetError, a
    SentAwayError, or the error with which it was refused.
    """

    subject: Subject
    format: WireFormat
    secret: str
    index: int
    stream: EventSink
    on_end: Callable[[Exception], None]
    timeline: str | None = None
    """The timeline of ``index``: an ID that tells apart indexes reused after a restore (state/changes/timeline.py).

    It is empty if the subscriber does not know its timeline, and None if the subscriber ignores timelines.
    """
    mode: ReadMode = ReadMode.STALE
    """The consistency mode. The subscription ends when this server is too unhealthy to serve reads in this mode."""
    label: RequestLabel = RequestLabel("", "", "", "", UNKNOWN_ROUTE)
