"""The lookup function through which the mesh's computations read config entries."""

from collections.abc import Callable
from typing import Any

Fields = dict[str, Any]
Find = Callable[[str, str], Fields | None]
"""A function that returns the fields of a config entry, given its kind and name, such as ``ConfigEntries.fields``."""
