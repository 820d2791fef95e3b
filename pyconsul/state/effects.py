"""Side effects of log entries that concern time: TTLs, lock-delays, the age of tombstones.

The state machine has no clock. It records these effects, and the server handles them after each entry.
"""

from typing import Any, Union

import msgspec

from pyconsul.model.session import Session


class SessionCreated(msgspec.Struct, frozen=True):
    """A notice that a session was created. The leader starts its TTL timer, unless ``session.ttl`` is zero."""

    session: Session


class SessionEnded(msgspec.Struct, frozen=True):
    """A notice that a session was invalidated. ``keys`` has the keys that it held, sorted.

    Each of the keys gets the lock-delay ``session.lock_delay_ns``, but at most a minute.
    """

    session: Session
    keys: list[bytes]


class TombstonesCreated(msgspec.Struct, frozen=True):
    """A notice that a delete at ``index`` created tombstones, which ``TombstoneReap`` removes once they are old."""

    index: int


class StateReplaced(msgspec.Struct, frozen=True):
    """A notice that a snapshot restore replaced the whole state. ``before`` is the old store, which can be freed."""

    before: Any


class RestoreAborted(msgspec.Struct, frozen=True):
    """A notice that a snapshot restore was aborted. ``store`` is the partial state, which can be freed."""

    store: Any


Effect = Union[SessionCreated, SessionEnded, TombstonesCreated, StateReplaced, RestoreAborted]  # noqa: UP007
