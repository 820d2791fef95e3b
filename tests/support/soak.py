"""The length of the soak tests. The environment variable SOAK_SCALE multiplies their seeds, rounds and sizes.

It is 1 by default. ``.ci/environment.sh`` sets it for CI's short form.
"""

import os


def scaled(count: int, at_least: int = 1) -> int:
    """Multiplies a count by SOAK_SCALE. ``at_least`` keeps it large enough for the test to find its fault."""
    return max(at_least, round(count * float(os.environ.get("SOAK_SCALE") or 1)))
