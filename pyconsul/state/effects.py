"""Side effects of log entries that concern time: TTLs, lock-delays, the age of tombstones.

The state machine has no clock. It records these effects, and the server handles them after each entry.
"""

from __future__ import annotations

from typing import Any, Union

import msgspec

from pyconsul.model.session import Session


class SessionCreated(msgspec.Struct, frozen=True):
    """The leader starts the session's TTL timer, unless ``session.ttl`` is zero."""

    session: Session


class SessionEnded(msgspec.Struct, frozen=True):
    """``keys``: the keys it held, sorted. Each gets the lock-delay ``session.lock_delay_ns`` (at most a minute)."""

    session: Session
    keys: list[bytes]


class TombstonesCreated(msgspec.Struct, frozen=True):
    """A delete at ``index`` created tombstones. ``TombstoneReap`` removes them when they are old enough."""

    index: int


class StateReplaced(msgspec.Struct, frozen=True):
    """A snapshot restore replaced the whole state. ``before``: the old store, which can be freed."""

    before: Any


class RestoreAborted(msgspec.Struct, frozen=True):
    """A snapshot restore was aborted. ``store``: the partial state, which can be freed."""

    store: Any


Effect = Union[SessionCreated, SessionEnded, TombstonesCreated, StateReplaced, RestoreAborted]  # noqa: UP007
