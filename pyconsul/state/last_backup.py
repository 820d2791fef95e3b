"""Tracks the time of the last backup in a KV key, which outlives the snapshot agent until an operator deletes it."""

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
    """The time of the newest backup, as it is stored in the KV store.

    If ``saved`` is false, there is no backup yet, and ``time`` is when a snapshot agent first registered.
    """

    time: str
    saved: bool

    @property
    def seconds(self) -> float:
        """The value of ``time`` in seconds since 1970. Raises DecodeError if the timestamp is malformed."""
        return parse_time(self.time) / SECOND


def last_backup(store: Store) -> LastBackup | None:
    """Reads the record of the last backup from the KV store. Returns None if the key is missing or malformed."""
    if (entry := store.kv.get(KEY)) is not None:
        with suppress(msgspec.MsgspecError, UnicodeError, DecodeError):
            found = msgspec.json.decode(entry.value, type=LastBackup)
            parse_time(found.time)
            return found
    return None


def next_record(store: Store, now: float) -> LastBackup | None:
    """Returns the new record of the last backup to store, or None if the stored record needs no update.

    The snapshot agents report their last backups in the metadata of their services.
    """
    known = last_backup(store)
    reported = max(_reports(store, now), key=lambda each: (each.saved, each.seconds), default=None)
    if reported is None or known is None:
        return reported
    # A stored time in the future counts as outdated, so that it cannot block the reports of later backups.
    is_outdated = not known.saved or not reported.seconds <= known.seconds <= now
    return reported if reported.saved and is_outdated and reported != known else None


def _reports(store: Store, now: float) -> Iterator[LastBackup]:
    for instance in store.catalog.instances(SNAPSHOT_SERVICE):
        if (text := (instance.meta or {}).get(LAST_SNAPSHOT)) is not None:
            with suppress(DecodeError):  # The time may be malformed, since anybody may register such a service.
                if text:
                    parse_time(text)
                yield LastBackup(text or format_time(int(now) * SECOND), bool(text))
