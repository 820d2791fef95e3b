"""Deliberate bugs, and the search for a seed in which each causes its expected violation.

A bug counts as found only by that violation. An incidental exception, such as the TypeError of a wrong signature, fails
the search even if the expected violation follows: a server that has stopped makes no progress either.

``shown_by`` has the seed that the search found last, for the bugs that the first seed does not show. It is tried first.
Any change of the code may make it an ordinary one: then the search begins anew, and prints the seed to note.
"""

import inspect
import logging
import re
import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

import msgspec
import pytest

from pyconsul.errors import PyconsulError
from pyconsul.storage.segment import SegmentDamage
from pyconsul.storage.snapshot_file import SnapshotDamage
from tests.sim.runtime import Violation, exception_observers, note_exception
from tests.sim.servers.defects import Injected

SEEDS_MAX = 1000
"""A search misses a bug that one seed in 100 shows with a probability below 1e-4."""
NOTED_SEED_MAX = SEEDS_MAX // 20
"""A bug that only a later seed shows may be too rare for that. It needs faults or settings that bring it out."""
LONG_SEEDS_MAX = 100
"""For whole agents, whose seeds take seconds and have the fault that the bug needs. As safe if one in ten shows it."""
MODELLED_ERRORS = (
    Violation, PyconsulError, Injected, OSError, EOFError, SegmentDamage, SnapshotDamage, msgspec.DecodeError,
)  # fmt: skip
"""What the checkers, the product and the simulated faults raise on purpose. Any other exception is incidental."""

# Violations that both the Raft and the server simulator report.
FORGOTTEN_VOTE = r"voted for s\d in term \d+ and remembers"
NOT_DURABLE = r"commits \d+ which only \d of \d disks hold"


class IncidentalError(Exception):
    """A run with a deliberate bug has raised an exception that is no part of the fault model."""


class Patch:
    """Like ``MonkeyPatch``, but the exceptions of a planted function are noted even if its caller swallows them."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self._monkeypatch = monkeypatch

    def setattr(self, target: object, name: str, value: object) -> None:
        self._monkeypatch.setattr(target, name, _observed(value))

    def setitem(self, mapping: dict[Any, Any], key: object, value: object) -> None:
        assert key in mapping
        self._monkeypatch.setitem(mapping, key, _observed(value))

    def override(self, owner: type[Any], **settings: object) -> None:
        """Each new instance has these attributes, whatever its seed has chosen."""
        initialize = owner.__init__

        def overriding(instance: object, *arguments: Any, **named: Any) -> None:
            initialize(instance, *arguments, **named)
            assert set(settings) <= set(vars(instance))
            vars(instance).update(settings)

        self.setattr(owner, "__init__", overriding)


Plant = Callable[[Patch], None]


@dataclass(frozen=True)
class Bug:
    """``violation``: a regular expression for the first line of the failure that the bug should cause."""

    plant: Plant
    violation: str

    def __post_init__(self) -> None:
        if re.search(self.violation, "Violation: any text"):
            raise ValueError(f"{self.violation!r} names no particular violation")


class Bugs(dict[str, Bug]):
    """By the names of the functions that plant them."""

    def expecting(self, violation: str) -> Callable[[Plant], Plant]:
        """A decorator that adds a bug."""
        re.compile(violation)  # raises if the decorator is used without a pattern

        def add(plant: Plant) -> Plant:
            self[plant.__name__] = Bug(plant, violation)
            return plant

        return add


def cases(bugs: Bugs, shown_by: Mapping[str, int]) -> list[Any]:
    """Parameters of a test: the name of each bug, and the seed to begin with."""
    assert set(shown_by) <= set(bugs)
    if too_rare := [name for name, seed in shown_by.items() if seed > NOTED_SEED_MAX]:
        raise ValueError(f"the seeds of {too_rare} are above {NOTED_SEED_MAX}: choose faults that bring these bugs out")
    return [pytest.param(name, shown_by.get(name, 0), id=name) for name in bugs]


def find(
    bug: Bug, run_seed: Callable[[int], object], first: int = 0, seeds_max: int = SEEDS_MAX, step: int = 1
) -> None:
    """Plants the bug and runs seeds until one ends in its violation; fails if none does. Raises IncidentalError.

    Only seeds that differ from ``first`` by a multiple of ``step`` are run.
    The calling test needs ``timeout(0)``, or the timeout would be a lower limit than ``seeds_max``.
    """
    with pytest.MonkeyPatch.context() as monkeypatch:
        bug.plant(Patch(monkeypatch))
        for seed in dict.fromkeys([first, *range(first % step, seeds_max * step, step)]):
            try:
                with without_incidental_exceptions(seed):
                    run_seed(seed)
            except Violation as found:
                if re.search(bug.violation, str(found).partition("\n")[0]):
                    print(f"found with seed {seed}: {found}")
                    return
                print(f"seed {seed} fails in another way: {found}")
    pytest.fail(f"{bug.violation!r} not found in {seeds_max} seeds")


@contextmanager
def without_incidental_exceptions(seed: int) -> Iterator[None]:
    """Raises IncidentalError if one was raised, logged or given to ``note_exception``, also as another's cause."""
    incidental: list[BaseException] = []
    make_record = logging.getLogRecordFactory()

    def observe(error: BaseException | None) -> None:
        while error is not None:
            if isinstance(error, ExceptionGroup):
                for each in error.exceptions:
                    observe(each)
            elif isinstance(error, Exception) and not isinstance(error, MODELLED_ERRORS):
                incidental.append(error)
            error = error.__cause__ or error.__context__

    def observed_record(*arguments: Any, **named: Any) -> logging.LogRecord:
        record = make_record(*arguments, **named)
        note_exception(record.exc_info[1] if record.exc_info else sys.exception())
        return record

    exception_observers.append(observe)
    logging.setLogRecordFactory(observed_record)
    try:
        with _noting_exceptions():
            yield
    finally:
        logging.setLogRecordFactory(make_record)
        exception_observers.remove(observe)
        if incidental:
            raise IncidentalError(f"seed {seed}: {incidental[0]!r}") from incidental[0]


@contextmanager
def _noting_exceptions() -> Iterator[None]:
    try:
        yield
    except Exception as error:
        note_exception(error)
        raise


def _observed(value: Any) -> Any:
    """Wraps a function or property so that its exceptions are noted. Returns any other value as it is."""
    if isinstance(value, property):
        return value.getter(_observed(value.fget))
    if not inspect.isfunction(value):
        return value

    def function(*arguments: Any, **named: Any) -> Any:
        with _noting_exceptions():
            return value(*arguments, **named)

    def generator(*arguments: Any, **named: Any) -> Any:
        with _noting_exceptions():
            return (yield from value(*arguments, **named))

    async def coroutine(*arguments: Any, **named: Any) -> Any:
        with _noting_exceptions():
            return await value(*arguments, **named)

    if inspect.iscoroutinefunction(value):
        return coroutine
    return generator if inspect.isgeneratorfunction(value) else function
