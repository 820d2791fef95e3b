"""Imports heavy libraries on first use."""

from __future__ import annotations

import asyncio
from importlib import import_module

_loaded: set[str] = set()


async def import_in_thread(name: str) -> None:
    """Imports a module in a thread: it may take half a second, which would block the event loop."""
    if name not in _loaded:
        await asyncio.to_thread(import_module, name)
        _loaded.add(name)
