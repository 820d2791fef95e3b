"""Long lists of the catalog, cached as encoded items and updated after a change (state/derived.py).

Tokens share a list if their rules for the catalog are the same, or if they may read all of the list's service.
"""

from collections.abc import Callable, Collection, Hashable, Iterable, Sequence, Sized
from typing import Any

import msgspec

from pyconsul.api.acl_filter import AclFilter, FilteredStore
from pyconsul.api.body_format import BodyFormat
from pyconsul.api.chunked_json import Chunks, encode_rows, join_items
from pyconsul.api.context import LIST_BYTES_MAX, Api
from pyconsul.codec.fields import Converter
from pyconsul.model.catalog import Service
from pyconsul.state.changes.changed_rows import ChangedNames
from pyconsul.state.derived import ROWS_PER_UPDATE, Derivation, DerivedList, Steps, refreshed
from pyconsul.state.store import Store
from pyconsul.system.memory_budget import Reservation
from pyconsul.system.time_slices import BATCH_ROWS, in_batches

ITEM_BYTES = 112
"""The memory that an encoded item takes beyond its length, with the name of its group."""
SHORT_ROWS_MAX = BATCH_ROWS
"""The number of rows up to which a list of records is derived as a whole after each change."""

Rows = Callable[[Store], Sequence[Any]]
RowsOn = Callable[[Store, str], Sequence[Any]]
"""A function that returns those rows of a list that belong to one node, in the order of the list."""
Find = Callable[[Store, Sequence[Any]], Iterable[Any]]


def _size_of(items: Collection[Sized]) -> int:
    return sum(map(len, items)) + ITEM_BYTES * len(items)


def _sources(store: Store) -> tuple[Store, Store, AclFilter | None]:
    """Returns the unfiltered store, the store as the token sees it, and a new ACL filter that belongs to the latter.

    The filter is new so that it tells what was hidden from one piece of work.
    """
    whole = store.unfiltered
    if not isinstance(store, FilteredStore) or store.catalog_scope() is True:
        return whole, whole, None
    acl_filter = AclFilter(store.acl_filter.access)
    return whole, FilteredStore(whole, acl_filter), acl_filter


class RecordList(msgspec.Struct, eq=False):
    """The derivation of a list of records, such as service instances or checks, grouped by their nodes.

    ``rows`` returns the candidate rows, and ``find`` turns a batch of them into records. ``rows_on`` may be given if
    the rows are sorted by node, and a record depends only on rows of its own node. The items of a complete list are
    the encoded records, and otherwise the records themselves.
    """

    api: Api
    store: Store
    rows: Rows
    rows_on: RowsOn | None
    find: Find
    serialize: Converter
    body_format: BodyFormat

    size_of = staticmethod(_size_of)

    @property
    def changes(self) -> ChangedNames | None:
        return None if self.rows_on is None else self.store.catalog.changed_nodes

    def derive(self, groups: list[str] | None) -> Steps[DerivedList[Any]]:
        found = yield from self._records(groups)
        if groups is None and found.changes_max <= SHORT_ROWS_MAX // ROWS_PER_UPDATE:
            return found
        records, encoded, memory = found.items, list[bytes](), Reservation(self.api.list_memory)
        for begin in range(0, len(records), BATCH_ROWS):
            if len(records) > BATCH_ROWS:
                yield b""
            encoded += self.body_format.encode_each(list(map(self.serialize, records[begin : begin + BATCH_ROWS])))
            has_room = memory.grow(_size_of(encoded[begin:]))
            # The size of the whole list is extrapolated, so that little is encoded in vain.
            if not has_room or memory.size * len(records) > LIST_BYTES_MAX * len(encoded):
                return found
        return DerivedList(found.groups, encoded, memory.size, found.changes_max, found.hidden_in, reservation=memory)

    def _records(self, nodes: list[str] | None) -> Steps[DerivedList[Any]]:
        """Returns the records of these nodes or of all, without encoding them."""
        (whole, seen, acl_filter), rows_on = _sources(self.store), self.rows_on
        rows: list[Any] = []
        if nodes is None or rows_on is None:
            rows += self.rows(whole)
        else:
            yield from in_batches(nodes, lambda some: rows.extend(row for node in some for row in rows_on(whole, node)))
        found: DerivedList[Any] = DerivedList([], [], 0, len(rows) // ROWS_PER_UPDATE, is_complete=False)

        def add(part: Sequence[Any]) -> None:
            records = list(self.find(seen, part if acl_filter is None else acl_filter.rows(part)))
            found.items += records
            if records and isinstance(records[0].node, str):
                found.groups += [record.node for record in records]
            else:
                found.groups += [record.node.node for record in records]
            if acl_filter is not None and acl_filter.filtered_by_acls and not found.hidden_in:
                found.hidden_in = frozenset(row.node.lower() for row in part)

        yield from in_batches(rows, add)
        return found

    def cached(
        self, cache_key: Hashable, version: Callable[[Store], Hashable], service: str | None
    ) -> Steps[DerivedList[Any]]:
        """Returns the ``cached_list``. Give ``service`` if the list has only that service's instances or checks."""

        def read(store: Store) -> Steps[DerivedList[Any]]:
            derivation = self if store is self.store else msgspec.structs.replace(self, store=store)
            return cached_list(self.api, store, cache_key, version, derivation)

        return read(self.store) if service is None else self.store.read_service(service, read)

    def chunks(self, found: DerivedList[Any], order: Iterable[int] | None, whole_bytes: int = 0) -> Chunks:
        """Encodes the items of a list that ``order`` names, or all, as a response body.

        ``whole_bytes`` is as in ``join_items``. The generator keeps the list alive, and with it its reservation.
        """
        items = found.items if order is None else list(map(found.items.__getitem__, order))
        if found.is_complete:
            yield from join_items(items, self.body_format, whole_bytes)
        else:
            yield from encode_rows(items, self.serialize, self.body_format)


class ServiceList(msgspec.Struct, eq=False):
    """The derivation of a list of summaries of services, grouped by service.

    ``rows`` returns the instances that count for a service, which is named in lower case: its own, and possibly its
    proxies. ``summarize`` takes the store, that name and those instances, of which it must skip the unreadable ones.
    It returns the encoded summaries by name, one for each letter case in which the service is registered.
    """

    store: Store
    rows: Callable[[Store, str], Sequence[Service]]
    summarize: Callable[[Store, str, Sequence[Service]], Steps[dict[str, bytes]]]

    size_of = staticmethod(_size_of)

    @property
    def changes(self) -> ChangedNames:
        return self.store.catalog.changed_services

    def derive(self, groups: list[str] | None) -> Steps[DerivedList[bytes]]:
        whole, seen, acl_filter = _sources(self.store)
        names = whole.catalog.provided_names() if groups is None else groups
        found: DerivedList[bytes] = DerivedList([], [], 0, len(names))
        unpaused = 0
        for name in names:
            if unpaused >= BATCH_ROWS:
                unpaused = 0
                yield b""
            rows = self.rows(whole, name)
            unpaused += len(rows) + 1
            if rows:
                summaries = yield from self.summarize(seen, name, rows)
                found.groups += summaries
                found.items += summaries.values()
            if acl_filter is not None and acl_filter.filtered_by_acls and not found.hidden_in:
                found.hidden_in = frozenset((name,))
        found.size = _size_of(found.items)
        return found


def cached_list(
    api: Api, store: Store, cache_key: Hashable, version: Callable[[Store], Hashable], derivation: Derivation[Any]
) -> Steps[DerivedList[Any]]:
    """Returns the current list that ``derivation`` makes of ``store``, from the cache as far as possible.

    ``cache_key`` stands for the derivation, and ``version`` returns a value that changes whenever the list would.
    """
    epoch = store.epoch  # A snapshot may replace the store's contents between two steps.
    key = (DerivedList, cache_key, store.catalog_scope())

    def refresh(now: Hashable) -> Steps[DerivedList[Any]]:
        old = api.lists.find(key, epoch)
        found = yield from refreshed(old, now, derivation)
        if not found.is_complete:
            api.lists.drop(key)
        elif found is not old:
            api.lists.put(key, epoch, found, found.size + len(repr(cache_key)) + _size_of(found.hidden_in))
        return found

    found = yield from api.list_work.run((key, epoch), lambda: version(store), refresh)
    if found.hidden_in and isinstance(store, FilteredStore):
        store.acl_filter.filtered_by_acls = True
    return found
