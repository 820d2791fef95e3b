"""The sorted map against a dict, with blocks so small that every operation meets their borders."""

import sys
from collections.abc import Iterator
from typing import Any
from unittest import mock

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from pyconsul.state import sorted_map
from pyconsul.state.sorted_map import SortedMap

names = st.binary(min_size=1, max_size=3).map(lambda name: bytes(b"ab\xff"[byte % 3] for byte in name))
prefixes = st.one_of(st.just(b""), names)
steps = st.lists(
    st.one_of(
        st.tuples(st.sampled_from(["put", "put", "put", "remove"]), names),
        st.tuples(st.sampled_from(["remove_under", "undone", "view"]), prefixes),
    ),
    min_size=30,
    max_size=90,
)


@pytest.fixture(autouse=True, scope="module")
def _small_blocks() -> Iterator[None]:
    with mock.patch.multiple(sorted_map, BLOCK_MAX=4, GROUP_BLOCKS=2):
        yield


def under(model: dict[bytes, int], prefix: bytes) -> dict[bytes, int]:
    return {name: model[name] for name in sorted(model) if name.startswith(prefix)}


def check(found: Any, expected: dict[bytes, int]) -> None:
    assert len(found) == len(expected)
    assert list(found.names()) == list(expected) and found.values() == list(expected.values())
    for name in (b"a", b"ab", b"b", b"\xff\xff"):
        assert (name in found) == (name in expected)
        assert found.has_prefix(name) == any(each.startswith(name) for each in expected)


@pytest.mark.slow
@settings(max_examples=300)
@given(steps)
@example([*(("put", name) for name in (b"ba", b"bc", b"c", b"bb")), ("undone", b"bb"), ("undone", b"b")])
def test_the_map_behaves_like_a_sorted_dict(commands: list[tuple[str, bytes]]) -> None:
    rows: SortedMap[int] = SortedMap(int)
    model: dict[bytes, int] = {}
    views = []
    for index, (what, name) in enumerate(commands, 1):
        if what == "put":
            (rows.replace if name in model and index % 2 else rows.put)(name, index)
            model[name] = index
        elif what == "remove":
            if name in model:
                rows.remove(name)
                del model[name]
        elif what == "view":
            views.append((rows.under(name), under(model, name)))
        else:
            expected = under(model, name)
            removed = rows.remove_under(name)
            check(removed, expected)
            if what == "undone":
                rows.restore(removed)
            else:
                model = {each: model[each] for each in model if each not in expected}
        assert len(rows) == len(model) and rows.get(name) == model.get(name)
        for prefix in (b"", b"a", b"b", b"\xff", name):
            check(rows.under(prefix), under(model, prefix))
            assert rows.newest_under(prefix) == max(under(model, prefix).values(), default=0)
    for view, expected in views:
        check(view, expected)
        assert list(view) == list(expected.values())


@given(st.lists(st.tuples(names, st.integers(1, 99))))
def test_a_map_built_from_rows_has_the_same_contents_as_a_dict_of_them(given_rows: list[tuple[bytes, int]]) -> None:
    rows = SortedMap(int, given_rows)
    check(rows.under(b""), under(dict(given_rows), b""))
    assert rows.newest_under(b"") == max(dict(given_rows).values(), default=0)


bounds = st.lists(st.binary(max_size=3), max_size=8, unique=True).map(sorted)


@given(st.sets(names), bounds, st.booleans())
def test_a_sorted_map_restricted_to_key_ranges_has_exactly_the_keys_and_values_in_them(
    given_names: set[bytes], ends: list[bytes], endless: bool
) -> None:
    """Every other range between the bounds; ``endless``: the last one has no end."""
    found = SortedMap(int, ((name, len(name)) for name in given_names)).under(b"")
    ranges: list[tuple[bytes, bytes | None]] = list(zip(ends[::2], ends[1::2], strict=False))
    if endless and len(ends) % 2:
        ranges.append((ends[-1], None))
    expected = [
        name for name in sorted(given_names) if any(first <= name and (not end or name < end) for first, end in ranges)
    ]
    part = found.within(ranges)
    assert list(part.names()) == expected and len(part) == len(expected)
    assert part.values() == [len(name) for name in expected]


def test_a_map_filled_in_order_needs_no_more_memory_than_one_made_of_all_rows(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sorted_map, "BLOCK_MAX", 1024)
    rows = [(b"%05d" % number, number) for number in range(10_000)]
    filled = SortedMap[int](int)
    for name, value in rows:
        filled.add(name, value)
    sizes = [
        sum(sys.getsizeof(block.rows) for block in each.under(b"").blocks) for each in (filled, SortedMap(int, rows))
    ]
    assert sizes[0] <= 1.1 * sizes[1]


def test_removing_the_oldest_rows_keeps_the_newest_index_correct() -> None:
    rows = SortedMap(int, [(b"a", 2), (b"b", 1), (b"c", 2), (b"d", 2)])
    for name, newest in ((b"b", 2), (b"c", 2), (b"a", 2), (b"d", 0)):
        rows.remove(name, oldest=True)
        assert rows.newest_under(b"") == newest


def test_undoing_two_prefix_deletes_in_reverse_order_restores_their_keys() -> None:
    """The second has emptied the block behind the names of the first."""
    with mock.patch.object(sorted_map, "BLOCK_MAX", 6):
        rows: SortedMap[int] = SortedMap(lambda value: value)
        names = [b"a", *(b"b%d" % number for number in range(1, 8)), b"c"]
        for number, name in enumerate(names, 1):
            rows.put(name, number)
        rows.remove(b"b1")
        first, second = rows.remove_under(b"b"), rows.remove_under(b"c")
        rows.restore(second)
        rows.restore(first)
        assert [name for name in names if rows.get(name) is None] == [b"b1"]


def test_undoing_a_prefix_delete_restores_its_keys_after_their_block_was_split() -> None:
    with mock.patch.object(sorted_map, "BLOCK_MAX", 6):
        rows: SortedMap[int] = SortedMap(lambda value: value)
        names = [b"a1", b"a2", b"b1", b"b5", b"c1", b"c2"]
        for number, name in enumerate(names, 1):
            rows.put(name, number)
        removed = rows.remove_under(b"b")
        new = [b"b2", b"b3", b"b4"]
        for number, name in enumerate(new, 7):
            rows.put(name, number)
        for name in new:
            rows.remove(name)
        rows.restore(removed)
        assert [name for name in names if rows.get(name) is None] == []
