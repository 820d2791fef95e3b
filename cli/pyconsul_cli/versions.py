"""Makes the versions of pyconsul and Consul comparable."""

import re


def version_numbers(version: str) -> tuple[int, ...]:
    """Returns the major, minor and patch number of a version such as ``1.16.1`` or ``2.1.0dev``."""
    return tuple(map(int, re.findall(r"\d+", version)[:3]))
