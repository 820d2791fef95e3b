"""The record of the last backup: a key that outlasts the snapshot agent, until an operator deletes it."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress

import msgspec

from pyconsul.codec.duration import SECOND
from pyconsul.codec.times import format_time, parse_time
from pyconsul.errors import DecodeError
from pyconsul.model.catalog import LAST_SNAPSHOT, SNAPSHOT_SERVICE
from pyconsul.state.store import Store

KEY = b"consul-snapshot/last-backup"


class LastBackup(msgspec.Struct, frozen=True, rename="pascal"):
    """``time``: that of the newest backup. If none was ``saved``, when a snapshot agent first registered."""

    time: str
    saved: bool

    @property
    def seconds(self) -> float:
        """The Unix time. Raises DecodeError."""
        return parse_time(self.time) / SECOND


def last_backup(store: Store) -> LastBackup | None:
    """None if the key is missing, or holds something else."""
    if (entry := store.kv.get(KEY)) is not None:
        with suppress(msgspec.MsgspecError, UnicodeError, DecodeError):
            found = msgspec.json.decode(entry.value, type=LastBackup)
            parse_time(found.time)
            return found
    return None


def next_record(store: Store, now: float) -> LastBackup | None:
    """What the key should be set to, by the metadata of the snapshot agents' services. None: it stays as it is."""
    known = last_backup(store)
    reported = max(_reports(store, now), key=lambda each: (each.saved, each.seconds), default=None)
    if reported is None or known is None:
        return reported
    is_outdated = not known.saved or not reported.seconds <= known.seconds <= now  # a future time holds back no other
    return reported if reported.saved and is_outdated and reported != known else None


def _reports(store: Store, now: float) -> Iterator[LastBackup]:
    for instance in store.catalog.instances(SNAPSHOT_SERVICE):
        if (text := (instance.meta or {}).get(LAST_SNAPSHOT)) is not None:
            with suppress(DecodeError):  # anybody may register such a service
                if text:
                    parse_time(text)
                yield LastBackup(text or format_time(int(now) * SECOND), bool(text))
