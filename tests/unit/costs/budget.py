"""Counts the product's bytecode instructions and calls, and compares the instructions with a recorded budget."""

import gc
import os
import sys
import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from types import CodeType

import pytest

BUDGET_PYTHON = (3, 15)
"""That of CI. Each version has other bytecode."""
TOLERANCE = 0.05
FUNCTIONS_SHOWN = 10
GENERATED = "pyconsul.generated"
"""Stands for the module of the serializers that are compiled from field tables, which have none."""

BUDGETS = Path(__file__).with_name("budgets")
RECORD = "PYCONSUL_RECORD_BUDGETS"
PYTHON = "Python {}.{}".format(*BUDGET_PYTHON)
REMEDY = f"If that is intended, record the new budget: {RECORD}=1 python3 dev.py test tests/unit/costs"


@dataclass
class Cost:
    """Counts by the name of the function."""

    calls: Counter[str] = field(default_factory=Counter)
    instructions: Counter[str] = field(default_factory=Counter)

    def per_request(self, requests: int) -> Cost:
        def divided(counts: Counter[str]) -> Counter[str]:
            return Counter({name: round(count / requests, 3) for name, count in counts.items()})

        return Cost(divided(self.calls), divided(self.instructions))

    def write(self, path: Path) -> None:
        rows = [f"{self.calls[name]:g}\t{count:g}\t{name}\n" for name, count in sorted(self.instructions.items())]
        head = f"{self.calls.total():.1f} calls\t{self.instructions.total():.0f} instructions\tper request\n"
        path.write_text(head + "".join(rows))

    @classmethod
    def read(cls, path: Path) -> Cost:
        cost = cls()
        for calls, instructions, name in map(str.split, path.read_text().splitlines()[1:]):
            cost.calls[name], cost.instructions[name] = float(calls), float(instructions)
        return cost


def deviation(cost: Cost, budget: Cost) -> str:
    """Which functions have moved the instructions away from the budget; empty if they are within the tolerance.

    A lower cost counts too: otherwise, later changes could use up the gain unnoticed. Calls only explain a change.
    """
    now, before = cost.instructions, budget.instructions
    growth = now.total() / before.total() - 1
    if abs(growth) <= TOLERANCE:
        return ""
    changed = [name for name in now | before if now[name] != before[name]]
    changed.sort(key=lambda name: -abs(now[name] - before[name]))
    rows = [
        f"{now[name] - before[name]:+12.2f} {cost.calls[name] - budget.calls[name]:+8.2f}  {name}"
        for name in changed[:FUNCTIONS_SHOWN]
    ]
    head = f"{now.total():.0f} instructions per request, but the budget is {before.total():.0f} ({growth:+.1%})."
    return "\n".join([head, "instructions    calls  function", *rows])


def check_budget(name: str, cost: Cost) -> None:
    """Fails the test if the cost deviates from the budget of this name, unless budgets are being recorded."""
    if sys.version_info[:2] != BUDGET_PYTHON:
        pytest.skip(f"the budgets count the bytecode of {PYTHON}")
    path = BUDGETS / f"{name}.tsv"
    if os.environ.get(RECORD):
        cost.write(path)
    if found := deviation(cost, Cost.read(path)):
        pytest.fail(f"{name}: {found}\n{REMEDY}", pytrace=False)


@contextmanager
def counting() -> Iterator[Cost]:
    """Counts what this thread runs in the package ``pyconsul``. Garbage collection pauses meanwhile.

    Resuming a generator or coroutine counts as a call.
    """
    cost, thread = Cost(), threading.get_ident()

    def count(counts: Counter[str], code: CodeType, *_details: object) -> None:
        package, _, module = sys._getframe(1).f_globals.get("__name__", GENERATED).partition(".")
        if package == "pyconsul" and threading.get_ident() == thread:
            counts[f"{module}:{code.co_qualname}"] += 1

    tool, events = sys.monitoring.PROFILER_ID, sys.monitoring.events
    counted = dict.fromkeys((events.PY_START, events.PY_RESUME, events.PY_THROW), cost.calls)
    counted[events.INSTRUCTION] = cost.instructions
    collects = gc.isenabled()
    gc.disable()
    sys.monitoring.use_tool_id(tool, "budgets")
    for event, counts in counted.items():
        sys.monitoring.register_callback(tool, event, partial(count, counts))
    sys.monitoring.set_events(tool, sum(counted))
    try:
        yield cost
    finally:
        sys.monitoring.free_tool_id(tool)
        if collects:
            gc.enable()
