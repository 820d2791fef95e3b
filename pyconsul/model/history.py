"""The records of the key history. Design: docs/design/history.md."""

from __future__ import annotations

import msgspec


class Author(msgspec.Struct, array_like=True, frozen=True):
    """Who changed a key: the token's accessor ID and description, and the client's address. All may be empty.

    ``way``: how it was changed, as the HTTP API reports it.
    """

    accessor: str = ""
    name: str = ""
    address: str = ""
    way: str = ""


class Change(msgspec.Struct, array_like=True, gc=False):
    """A change of a key, with what it was before. The next change, or the key itself, has what it became.

    ``count`` quick changes in a row are one: from ``first_index`` to ``index``. Times are in milliseconds since 1970.
    Only the newest change of a key is ever changed itself (state/history/key_history.py).
    """

    key: bytes
    index: int
    at: int
    by: bytes
    """An ``Author`` in msgpack; may be empty."""
    was: bytes | None
    """None: there was no key, or the value is too large to be stored."""
    size: int
    """Bytes of the value before; -1: there was no key."""
    flags: int
    create_index: int
    modify_index: int
    """What the key had before."""
    count: int
    first_index: int
    first_at: int
    pace: int
    """How many changes have followed each other quickly."""
    gone: bool
    """It deleted the key."""


DROPPED, EXCLUDED, DAMAGED = "dropped", "excluded", "damaged"
"""Causes of a gap. Only the last one can differ between servers."""
FOREVER = 2**63 - 1


class Gap(msgspec.Struct, array_like=True, frozen=True):
    """For keys with this prefix, the history is complete only after the index ``up_to``, whose time is ``at``.

    While a prefix is ``EXCLUDED``, both are ``FOREVER``.
    """

    prefix: bytes
    up_to: int
    at: int
    cause: str


class HistoryRow(msgspec.Struct, array_like=True, frozen=True):
    """A piece of the history in snapshots. ``index`` and ``at``: the largest in it."""

    kind: int
    index: int
    at: int
    data: bytes
