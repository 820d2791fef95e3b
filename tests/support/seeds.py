"""The seed of everything that tests draw at random.

It is fixed, so that every run tries the same inputs. To try others, set the environment variable TEST_SEED to a number.
"""

from __future__ import annotations

import os

DEFAULT_SEED = 0


def seed() -> int:
    return int(os.environ.get("TEST_SEED") or DEFAULT_SEED)
