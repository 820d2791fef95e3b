"""Runs tests against mutants, without changing the checkout.

The tests are collected once. For each mutant, a forked process replaces the code of one function in memory and runs
the tests that call it. That misses what happens at import, so such mutants get a second run in a temporary copy.

Processes that a test starts do not see the mutant. A test that exceeds its time limit kills it.
"""

import gc
import importlib.util
import json
import os
import resource
import shutil
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from functools import cached_property
from pathlib import Path
from types import CodeType, FrameType, FunctionType
from typing import TYPE_CHECKING

import pytest

from tests.support.paths import ROOT

if TYPE_CHECKING:
    from tests.mutation.mutants import Mutant

OPTIONS = ["-qqsx", "--tb=no", "--no-header", "-p", "no:cacheprovider"]
MEMORY_BYTES = 4 << 30
TEST_FAILED, RUNNER_FAILED = 1, 2
Place = tuple[str, int]
"""The file and the first line of a function."""


def place_of(code: CodeType) -> Place:
    return code.co_filename, code.co_firstlineno


def nested(code: CodeType) -> Iterator[CodeType]:
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield constant
            yield from nested(constant)


def record_calls() -> set[Place]:
    """Returns a set to which every function that is called from now on is added."""
    called: set[Place] = set()

    def trace(frame: FrameType, *_: object) -> None:
        code = frame.f_code
        called.add((code.co_filename, code.co_firstlineno))

    threading.settrace(trace)
    sys.settrace(trace)
    return called


def forked(work: Callable[[], None]) -> int:
    """Runs ``work`` in a child process without output, and returns its exit code."""
    if pid := os.fork():
        return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
    try:
        for stream in (1, 2):
            os.dup2(os.open(os.devnull, os.O_WRONLY), stream)
        resource.setrlimit(resource.RLIMIT_AS, (MEMORY_BYTES, MEMORY_BYTES))
        work()
        os._exit(0)
    finally:
        os._exit(RUNNER_FAILED)


class Runner:
    """A pytest plugin that calls ``work`` with itself instead of running the collected tests."""

    def __init__(self, tests: list[str], scratch: Path, work: Callable[[Runner], None]) -> None:
        self.tests, self.scratch, self.work = tests, scratch, work
        self.options = [*OPTIONS, f"--basetemp={scratch / 'tmp'}", *tests]
        self.current = scratch / "current"
        """Has the number of the test that a child process began last."""
        self.killers: dict[Place, list[int]] = {}

    def run(self) -> int:
        self.called_at_import = record_calls()
        return pytest.main([*self.options, "--timeout=0"], [self])

    def pytest_sessionstart(self) -> None:
        from hypothesis import Phase, settings

        settings.register_profile("mutants", settings(), database=None, phases=[Phase.explicit, Phase.generate])
        settings.load_profile("mutants")  # shrinking a failure would take longer than all tests

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.failed:
            os._exit(TEST_FAILED)

    def pytest_runtestloop(self, session: pytest.Session) -> bool:
        sys.settrace(None)
        threading.settrace(None)
        if session.testsfailed or not session.items:
            pytest.exit(f"cannot collect {' '.join(self.tests)}")
        self.items = session.items
        gc.unfreeze()
        self.functions = {place_of(f.__code__): f for f in gc.get_objects() if type(f) is FunctionType}
        gc.freeze()
        if forked(self.measure):
            pytest.exit(f"fails without a mutation: {self.items[int(self.current.read_text())].nodeid}")
        measured = json.loads((self.scratch / "measured").read_text())
        self.seconds = [seconds for seconds, _ in measured]
        self.calls = [{tuple(place) for place in called} for _, called in measured]
        self.work(self)
        return True

    def each_test(self, numbers: list[int]) -> Iterator[int]:
        """Yields the number of each test, and then runs it."""
        items = [self.items[number] for number in numbers]
        for number, item, following in zip(numbers, items, [*items[1:], None], strict=True):
            self.current.write_text(str(number))
            yield number
            item.ihook.pytest_runtest_protocol(item=item, nextitem=following)

    def measure(self) -> None:
        """Runs all tests without a mutation, and stores how long each takes and which functions it calls."""
        starts, calls = [], []
        for _ in self.each_test(list(range(len(self.items)))):
            starts.append(time.monotonic())
            calls.append(record_calls())
        sys.settrace(None)
        seconds = [end - start for start, end in zip(starts, [*starts[1:], time.monotonic()], strict=True)]
        ours = [[place for place in called if place[0].startswith(str(ROOT / "pyconsul"))] for called in calls]
        (self.scratch / "measured").write_text(json.dumps(list(zip(seconds, ours, strict=True))))

    def kills(self, mutant: Mutant) -> bool:
        """Whether a test fails or exceeds its time limit with the mutant."""
        function = mutant.function
        place = (str(ROOT / function.path), function.first_line)
        killers = self.killers.setdefault(place, [])
        numbers = [number for number, called in enumerate(self.calls) if place in called]
        numbers.sort(key=lambda number: (number not in killers, self.seconds[number]))

        def test() -> None:
            module = compile(mutant.source(), place[0], "exec", dont_inherit=True)
            self.functions[place].__code__ = next(code for code in nested(module) if place_of(code) == place)
            for number in self.each_test(numbers):
                # Either signal ends the process. The first counts processor time, so a busy machine kills no mutant.
                signal.setitimer(signal.ITIMER_PROF, 1 + 3 * self.seconds[number])
                signal.setitimer(signal.ITIMER_REAL, 15 + 5 * self.seconds[number])

        code = forked(test) if numbers else 0
        if code not in (0, RUNNER_FAILED):
            killers.append(int(self.current.read_text()))
            return True
        in_memory_suffices = code == 0 and place not in self.called_at_import and not mutant.changes_a_default
        return not in_memory_suffices and self.kills_in_copy(mutant)

    @cached_property
    def copy(self) -> Path:
        ignore = shutil.ignore_patterns(".*", "build", "node_modules", "__pycache__")
        copy = shutil.copytree(ROOT, self.scratch / "copy", ignore=ignore)
        if not self.passes_in(copy):
            pytest.exit("the tests fail in a copy of the checkout without a mutation")
        return copy

    def passes_in(self, copy: Path) -> bool:
        command = [sys.executable, "-m", "pytest", *self.options, f"--timeout={15 + 5 * max(self.seconds)}"]
        environment = {**os.environ, "PYTHONDONTWRITEBYTECODE": ""}
        return subprocess.run(command, cwd=copy, env=environment, capture_output=True).returncode == 0

    def kills_in_copy(self, mutant: Mutant) -> bool:
        path = self.copy / mutant.function.path

        def write(source: str) -> None:
            path.write_text(source)
            Path(importlib.util.cache_from_source(str(path))).unlink(missing_ok=True)

        write(mutant.source())
        passes = self.passes_in(self.copy)
        write("".join(mutant.function.file))
        return not passes
