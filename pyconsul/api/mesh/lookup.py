"""The lookup function through which the mesh's computations read config entries."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from pyconsul.state.config_entries import ConfigEntries

Fields = dict[str, Any]
Find = Callable[[str, str], Fields | None]
"""The fields of the config entry of this kind and name."""


def find_in(entries: ConfigEntries) -> Find:
    def find(kind: str, name: str) -> Fields | None:
        entry = entries.get(kind, name)
        return None if entry is None else entry.fields

    return find
