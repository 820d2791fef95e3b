"""Deliberate bugs by name, and the search for a seed that shows one.

``shown_by`` has the seed that the search found last, for the bugs that the first seed does not show. It is tried first.
Any change of the code may make it an ordinary one: then the search begins anew, and prints the seed to note.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Mapping
from typing import Any

import pytest

from tests.sim.runtime import Violation

RARE_FROM = 10
"""A bug that only a later seed shows belongs to the slow tests."""


def cases(names: Collection[str], shown_by: Mapping[str, int]) -> list[Any]:
    """Parameters of a test: each bug, and the seed to begin with."""
    assert set(shown_by) <= set(names)
    seeds = {name: shown_by.get(name, 0) for name in names}
    return [
        pytest.param(name, seed, id=name, marks=[pytest.mark.slow] if seed >= RARE_FROM else [])
        for name, seed in seeds.items()
    ]


def find(run_seed: Callable[[int], object], first: int, seeds_max: int, violation: str = "") -> None:
    """Runs seeds until one fails with a message that matches ``violation``; fails itself when none does."""
    for seed in dict.fromkeys([first, *range(seeds_max)]):
        try:
            run_seed(seed)
        except Violation as found:
            if re.search(violation, str(found)):
                print(f"found with seed {seed}: {found}")
                return
            print(f"seed {seed} fails in another way: {found}")
    pytest.fail(f"not found in {seeds_max} seeds")
