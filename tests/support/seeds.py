"""The seed of everything that tests draw at random.

It is fixed, so that every run tries the same inputs. To try others, set the environment variable TEST_SEED to a number.
"""

import os
from random import Random

DEFAULT_SEED = 0
SEEDS_PER_RANGE = 1_000_000


def seed() -> int:
    return int(os.environ.get("TEST_SEED") or DEFAULT_SEED)


def first_seed() -> int:
    """Where a test's consecutive seeds begin: at 0 by default, and in a range of its own for each TEST_SEED."""
    return seed() * SEEDS_PER_RANGE


def seeded_random(seed: int) -> Random:
    """Returns a deterministic random generator, for tests and simulation."""
    return Random(seed)
