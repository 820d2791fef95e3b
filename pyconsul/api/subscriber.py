"""What the publisher needs to know of a subscription: what it follows, who may see that, and its wire format."""

from __future__ import annotations

from collections.abc import Callable, Hashable
from typing import Any, Protocol

import msgspec

from pyconsul.acl.resolver import ResolvedToken
from pyconsul.api.acl_filter import AclFilter
from pyconsul.errors import PyconsulError
from pyconsul.state.feed import Source
from pyconsul.state.store import Store


class ResetError(PyconsulError):
    """The subscriber must discard its view and subscribe again."""


class Subject(Protocol):
    """What a subscriber follows."""

    def source(self, store: Store) -> Source: ...

    def authorize(self, access: ResolvedToken) -> None:
        """Raises CallerError if the token may not subscribe."""

    def scope(self, access: ResolvedToken) -> Hashable:
        """Equal for tokens for which ``visible`` has the same results. True if it never removes anything."""

    def visible(self, acl_filter: AclFilter, item: Any) -> Any:
        """The item itself if the token may read all of it, a copy with the readable parts, or None."""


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


class Stream(Protocol):
    """Where the bytes go. While any are unsent, nothing more is written until ``Subscription.drained`` is called."""

    @property
    def unsent_bytes(self) -> int: ...

    def write(self, data: bytes) -> None: ...


class Subscriber(msgspec.Struct, frozen=True):
    """``secret``: of its token. ``index``: that of the view it already has; 0: none.

    ``on_end`` gets the reason, at most once: ResetError, or why the subscription was refused.
    """

    subject: Subject
    format: WireFormat
    secret: str
    index: int
    stream: Stream
    on_end: Callable[[Exception], None]
