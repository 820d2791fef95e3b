"""The signals of commands: those with which a user stops one, and those that must do no harm."""

from __future__ import annotations

import os
import signal
from contextlib import contextmanager

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from types import FrameType


HARMLESS = ("SIGUSR1", "SIGUSR2", "SIGALRM", "SIGVTALRM", "SIGPROF", "SIGIO", "SIGPWR", "SIGXCPU")
"""With the real-time signals, those that end a process by default and that Go programs, such as Consul, survive."""


@contextmanager
def harmless_signals() -> Iterator[None]:
    """For the whole life of a process: these signals do nothing, unless a command installs a handler of its own.

    They are caught, not ignored, because children would inherit that. In the end they are ignored: while Python exits,
    it gives caught signals their default action back.
    """
    numbers = [getattr(signal, name) for name in HARMLESS if hasattr(signal, name)]
    if hasattr(signal, "SIGRTMIN"):
        numbers += range(signal.SIGRTMIN, signal.SIGRTMAX + 1)
    for number in numbers:
        signal.signal(number, lambda *_: None)
    try:
        yield
    finally:
        for number in numbers:
            signal.signal(number, signal.SIG_IGN)


@contextmanager
def on_end_signals(handler: Callable[[int, FrameType | None], None]) -> Iterator[None]:
    """Installs ``handler`` for both signals, and restores the previous handlers afterwards."""
    before = {number: signal.signal(number, handler) for number in (signal.SIGINT, signal.SIGTERM)}
    try:
        yield
    finally:
        for number, previous in before.items():
            signal.signal(number, previous)


@contextmanager
def outlasting_the_terminal() -> Iterator[None]:
    """For work that must not stop halfway. After SIGHUP it goes on, and its output to a terminal is discarded.

    SIGTERM raises KeyboardInterrupt, so that it can say how far it came.
    """

    def on_hangup(number: int, frame: FrameType | None) -> None:
        with open(os.devnull, "wb") as nowhere:
            for descriptor in terminals:
                os.dup2(nowhere.fileno(), descriptor)

    terminals = [descriptor for descriptor in (1, 2) if os.isatty(descriptor)]
    hangup = getattr(signal, "SIGHUP", None)  # not on Windows
    before = signal.signal(hangup, on_hangup) if hangup else None
    try:
        with on_end_signals(signal.default_int_handler):
            yield
    finally:
        if hangup:
            signal.signal(hangup, before)
