"""Imports that would slow down the start: at their first use, and in any case soon after the start.

An upgrade replaces the installed files in place, and the restart may come days later. A module that is imported
meanwhile would be missing, or belong to the other version. So a long-running process preloads all that it may need.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterable
from importlib import import_module

PRELOAD_AFTER_SECONDS = 0.5
"""The first election and the first requests come first."""

STANDARD_LIBRARY = (
    "_strptime", "ast", "concurrent.futures.thread", "encodings.ascii", "encodings.idna", "encodings.latin_1",
    "encodings.punycode", "encodings.unicode_escape", "encodings.utf_16", "encodings.utf_16_be", "encodings.utf_16_le",
    "encodings.utf_32_be", "encodings.utf_32_le", "encodings.utf_8_sig", "tokenize", "unicodedata",
)  # fmt: skip
"""What Python itself imports at first use: for times, tracebacks and encodings. The packages replace Python, too."""

_loaded: set[str] = set()


async def import_in_thread(name: str) -> None:
    """Imports a module in a thread: it may take half a second, which would block the event loop."""
    if name not in _loaded:
        await asyncio.to_thread(import_module, name)
        _loaded.add(name)


def preload(names: Iterable[str], logger: logging.Logger) -> None:
    """Imports the modules. One that fails is logged: the process may never need it."""
    for name in (*STANDARD_LIBRARY, *names):
        try:
            import_module(name)
        except Exception as error:  # files of two versions can raise anything
            logger.warning(f"Cannot load {name}, so what needs it will fail. After an upgrade, restart: {error!r}")
    logger.debug("All modules are loaded")


async def preload_soon(names: Iterable[str], logger: logging.Logger) -> None:
    """``preload`` in a thread, for a process that has just started to serve."""
    await asyncio.sleep(PRELOAD_AFTER_SECONDS)
    await asyncio.to_thread(preload, names, logger)
