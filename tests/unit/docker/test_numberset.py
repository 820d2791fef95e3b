"""Sets of taken numbers: the bytes of recorded ones, and giving numbers back against a plain set."""

from base64 import b64decode

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyconsul.docker.numberset import NumberSet
from pyconsul.errors import DecodeError

VXLAN_IDS = b64decode("AAAAAAD//wAAAAAAAP/+/wEAAAAAAAAAAAAAAQAAAAAAAAAAAAf/9w==")
NO_VXLAN_IDS = b64decode("AAAAAAD//wAAAAAAAP//AAAAAAAAAAAAAAf/+A==")
"""As engines wrote them: one id taken, and none."""


def test_number_sets_recorded_from_docker_decode_and_encode_to_the_same_bytes() -> None:
    taken = NumberSet.decode(VXLAN_IDS)
    assert (taken.size, taken.free, list(taken)) == (16776960, 16776959, [7])
    assert taken.encode() == VXLAN_IDS
    assert taken.without([7]).encode() == NO_VXLAN_IDS


@pytest.mark.parametrize("data", [b"", VXLAN_IDS[:-1], VXLAN_IDS[:15]])
def test_empty_or_truncated_number_set_is_refused(data: bytes) -> None:
    with pytest.raises(DecodeError, match="a set of numbers cannot have"):
        NumberSet.decode(data)


RUNS = st.lists(st.tuples(st.sampled_from([0, 1, 0x80000001, 0xFFFFFFFF]), st.integers(1, 4)), max_size=6)


@given(RUNS, st.data())
def test_removing_numbers_from_a_docker_allocation_bitmap_frees_exactly_those_numbers(
    runs: list[tuple[int, int]], data: st.DataObject
) -> None:
    size = 32 * sum(count for _, count in runs)
    taken = set(NumberSet(size, 0, tuple(runs)))
    before = NumberSet(size, size - len(taken), tuple(runs))
    back = data.draw(st.sets(st.sampled_from(sorted(taken)))) if taken else set()
    after = NumberSet.decode(before.without(back).encode())
    assert set(after) == taken - back
    assert (after.size, after.free) == (size, before.free + len(back))
    assert sum(count for _, count in after.runs) == size // 32
    assert all(one[0] != next_[0] for one, next_ in zip(after.runs, after.runs[1:], strict=False))
