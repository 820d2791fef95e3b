"""Stores the service mesh's config entries by kind and name."""

from collections.abc import Callable
from functools import partial
from itertools import islice
from typing import Any

import msgspec

from pyconsul.model.config_entry import TERMINATING, WILDCARD, ConfigEntry, is_destination, listed_services
from pyconsul.state.changes.feed import CONNECT
from pyconsul.state.journal import Journal
from pyconsul.state.table import IndexTable, Table
from pyconsul.state.watch import Watches

CONFIG = "config"

TOUCHED_TOPICS_MAX = 64
"""The most services of a terminating gateway whose Connect topics are updated one by one when it changes.

A gateway with more services, or with a wildcard, marks all Connect topics of the change feed as outdated instead.
"""


class ConfigEntries:
    """The table of config entries, keyed by kind and name.

    Names are case-insensitive, like service names. A delete bumps ``index`` too, to wake blocking queries.
    """

    def __init__(self, journal: Journal, watches: Watches, index_table: IndexTable) -> None:
        self._watches = watches
        self._index_table = index_table
        self.table: Table[tuple[str, str], ConfigEntry] = Table(
            journal,
            ConfigEntry,
            lambda entry: (entry.kind, entry.name.lower()),
            listed=lambda entry: [(entry.kind, name.lower()) for name, _ in listed_services(entry)],
        )

    @property
    def index(self) -> int:
        """The index of the last change; at least 1."""
        return self._index_table.get(CONFIG) or 1

    def get(self, kind: str, name: str) -> ConfigEntry | None:
        return self.table.get((kind, name.lower()))

    def fields(self, kind: str, name: str) -> dict[str, Any] | None:
        entry = self.get(kind, name)
        return None if entry is None else entry.fields

    def gateways_listing(self, kind: str, service: str) -> list[ConfigEntry]:
        """Returns the config entries of the gateways of this kind that list exactly ``service``, which may be ``*``."""
        return self.table.find("listed", (kind, service.lower()))

    def touch_connect_topics(self, entry: ConfigEntry, touch: Callable[[str], None]) -> None:
        """Calls ``touch`` with each service whose Connect instances depend on the config entry.

        If the entry has a wildcard or lists too many services, all Connect topics are marked as outdated instead.
        """
        if is_destination(entry):
            touch(entry.name.lower())
        elif entry.kind == TERMINATING:
            names = [name.lower() for name, _ in islice(listed_services(entry), TOUCHED_TOPICS_MAX + 1)]
            if WILDCARD in names or len(names) > TOUCHED_TOPICS_MAX:
                self._watches.touch_all_connect()
            else:
                for name in names:
                    touch(name)

    def of_kind(self, kind: str) -> list[ConfigEntry]:
        """Returns all entries of a kind, sorted by name."""
        return list(self.table.range((kind, ""), (kind + "\0", "")))

    def set(self, index: int, entry: ConfigEntry, cas_index: int) -> bool:
        """Creates or replaces a config entry. Returns False if the check-and-set fails.

        A ``cas_index`` of -1 writes unconditionally, and 0 writes only if the entry does not exist.
        """
        old = self.get(entry.kind, entry.name)
        if old is not None and (old.name, old.fields) == (entry.name, entry.fields):
            return True  # As in Consul, a write that changes nothing succeeds with any ``cas_index``.
        if not _matches(old, cas_index):
            return False
        created = index if old is None else old.create_index
        self.table.put(msgspec.structs.replace(entry, create_index=created, modify_index=index))
        self._changed(index, old, entry)
        return True

    def delete(self, index: int, kind: str, name: str, cas_index: int) -> bool:
        """Deletes a config entry, if it exists. Returns False if ``cas_index`` does not match, as in ``set``."""
        old = self.get(kind, name)
        if not _matches(old, cas_index):
            return False
        if old is not None:
            self.table.delete((kind, name.lower()))
            self._changed(index, old)
        return True

    def _changed(self, index: int, *versions: ConfigEntry | None) -> None:
        self._index_table.set(CONFIG, index)
        self._watches.touch("table", CONFIG)
        for entry in filter(None, versions):
            self.touch_connect_topics(entry, partial(self._watches.touch_members, CONNECT))


def _matches(old: ConfigEntry | None, cas_index: int) -> bool:
    return cas_index < 0 or (0 if old is None else old.modify_index) == cas_index
