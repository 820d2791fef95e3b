"""Pages against a plain sorted list, with blocks so small that every page meets their borders."""

import random
from bisect import bisect_right
from operator import attrgetter

import pytest

from pyconsul.model.kv import KVEntry
from pyconsul.state import sorted_map
from pyconsul.state.kv_pages import KeyPage, Range, has_key_outside
from pyconsul.state.sorted_map import SortedMap


def word(chance: random.Random, least: int, most: int) -> bytes:
    return bytes(chance.choices(b"\0/a\xff", k=chance.randint(least, most)))


def changed(chance: random.Random, rows: SortedMap[KVEntry], model: dict[bytes, int], index: int) -> None:
    key = word(chance, 1, 5)
    if chance.random() < 0.9:
        rows.put(key, KVEntry(key, b"", 0, index, index))
        model[key] = index
    else:
        for name in rows.remove_under(key).names():
            del model[name]


def name_of(key: bytes, prefix: bytes, separator: bytes) -> bytes:
    return prefix + b"".join(key[len(prefix) :].partition(separator)[:2]) if separator else key


@pytest.mark.parametrize("seed", range(8))
def test_a_page_of_keys_equals_the_matching_slice_of_the_sorted_readable_keys(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sorted_map, "BLOCK_MAX", 4)
    monkeypatch.setattr(sorted_map, "GROUP_BLOCKS", 2)
    chance, rows, model = random.Random(seed), SortedMap[KVEntry](attrgetter("modify_index")), dict[bytes, int]()
    for index in range(1, 200):
        prefix, separator, after, size = (
            word(chance, 0, 2),
            word(chance, 0, 2),
            word(chance, 0, 5),
            chance.randint(1, 9),
        )
        after = prefix + after if index % 2 else after
        borders = sorted({prefix + word(chance, 0, 3) for _ in range(chance.randint(0, 6))})
        ranges: list[Range] = (
            list(zip(borders[::2], [*borders[1::2], None], strict=False)) if index % 3 else [(prefix, None)]
        )
        under = [key for key in model if key.startswith(prefix)]
        readable = [key for key in under if any(low <= key and (high is None or key < high) for low, high in ranges)]
        names = sorted({name_of(key, prefix, separator) for key in readable})
        names = names[bisect_right(names, after) :]

        assert rows.newest_under(prefix) == max(map(model.__getitem__, under), default=0)
        assert has_key_outside(rows, prefix, ranges) == (len(readable) < len(under))
        page, searched = KeyPage(prefix, separator, after, size, ranges), rows.copy()
        changed(chance, rows, model, index)
        counts = list(page.steps(searched))
        assert list(page.take()) == names[:size]
        assert page.more == (len(names) > size)
        assert max(counts, default=0) == len(names[:size])
