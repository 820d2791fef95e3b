"""The lookup function through which the mesh's computations read config entries."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

Fields = dict[str, Any]
Find = Callable[[str, str], Fields | None]
"""The fields of the config entry of this kind and name, such as ``ConfigEntries.fields``."""
