"""What a call costs, counted instead of timed: the same on every machine."""

import sys
from collections.abc import Callable
from types import CodeType, FrameType
from typing import Any, Self


class TooManySteps(BaseException):
    """Not an Exception, so that nobody on the way takes it for one of its own."""


class Steps:
    """Counts the lines of Python that run in its ``with``; work within C counts as the one line that asks for it.

    ``turn()`` says that others may work now: ``longest`` is the most between two of them. More than ``at_most`` raise
    TooManySteps. ``seen`` are the lines that ran.
    """

    def __init__(self, at_most: int = 10**9) -> None:
        self.longest = 0
        self.seen: set[tuple[CodeType, int]] = set()
        self._at_most = at_most
        self._count = 0
        self._before: Any = None

    def turn(self) -> None:
        self.longest = max(self.longest, self._count)
        self._count = 0

    def _trace(self, frame: FrameType, event: str, argument: Any) -> Any:
        if event == "line":
            self._count += 1
            self.seen.add((frame.f_code, frame.f_lineno))
            if self._count > self._at_most:
                self.longest = self._count
                raise TooManySteps(f"more than {self._at_most} steps, at {frame.f_code.co_filename}:{frame.f_lineno}")
        return self._trace

    def __enter__(self) -> Self:
        self._before = sys.gettrace()
        sys.settrace(self._trace)
        return self

    def __exit__(self, *error: object) -> None:
        sys.settrace(self._before)
        self.turn()


def steps_of(call: Callable[[], object]) -> int:
    """Lines of Python that ``call`` runs."""
    with Steps() as steps:
        call()
    return steps.longest
