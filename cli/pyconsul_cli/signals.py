"""SIGINT and SIGTERM, with which a user stops a long-running command."""

from __future__ import annotations

import signal
from contextlib import contextmanager

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from types import FrameType


@contextmanager
def on_end_signals(handler: Callable[[int, FrameType | None], None]) -> Iterator[None]:
    """Installs ``handler`` for both signals, and restores the previous handlers afterwards."""
    before = {number: signal.signal(number, handler) for number in (signal.SIGINT, signal.SIGTERM)}
    try:
        yield
    finally:
        for number, previous in before.items():
            signal.signal(number, previous)
