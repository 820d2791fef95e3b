"""What tests draw at random depends on the files of the last commit.

So every commit tries something else, and one commit gives the same result here, on another machine and tomorrow. For
others, set TEST_SEED to a number.
"""

from __future__ import annotations

import os
import random
import subprocess
from functools import cache
from pathlib import Path


@cache
def seed() -> int:
    """Another one each time where there is no git, or no repository."""
    chosen = os.environ.get("TEST_SEED")
    if chosen:
        return int(chosen)
    try:
        asked = subprocess.run(
            ["git", "rev-parse", "HEAD^{tree}"], cwd=Path(__file__).parent, capture_output=True, text=True
        )
    except FileNotFoundError:
        return random.SystemRandom().getrandbits(32)
    return int(asked.stdout[:8], 16) if asked.returncode == 0 else random.SystemRandom().getrandbits(32)
