"""Keeps Python's garbage collector from blocking the event loop.

A full collection visits every container in memory: 100 ms with 10,000 connections. So after a slow one, the survivors
are frozen (``gc.freeze``) and never visited again. Reference counting still frees them; only reference cycles among
them would leak.
"""

from __future__ import annotations

import gc
from collections.abc import Callable, Mapping
from typing import Any

from pyconsul.system.clock import Clock

PASS_SECONDS_MAX = 0.01
FULL = 2


class FreezeAfterSlowGc:
    """A callback for ``gc.callbacks``."""

    def __init__(self, clock: Clock, freeze: Callable[[], None] = gc.freeze) -> None:
        self._now = clock.monotonic
        self._freeze = freeze
        self._began = 0.0

    def __call__(self, phase: str, info: Mapping[str, Any]) -> None:
        if info["generation"] != FULL:
            return
        if phase == "start":
            self._began = self._now()
        elif self._now() - self._began > PASS_SECONDS_MAX:
            self._freeze()


def tune_gc(clock: Clock) -> None:
    """Call this once everything is loaded. Until then, the collector may be disabled."""
    gc.freeze()
    gc.enable()
    gc.callbacks.append(FreezeAfterSlowGc(clock))
