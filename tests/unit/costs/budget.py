"""Counts the calls and bytecode instructions of the product, and compares them with a recorded budget."""

from __future__ import annotations

import gc
import os
import sys
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from types import FrameType
from typing import Any

import pytest

BUDGET_PYTHON = (3, 11)
"""That of CI. Each version has other bytecode, so the others only count calls."""
COUNTS_INSTRUCTIONS = sys.version_info[:2] == BUDGET_PYTHON
TOLERANCE = 0.01
FUNCTIONS_SHOWN = 10
GENERATED = "pyconsul.generated"
"""Stands for the module of the serializers that are compiled from field tables, which have none."""
INLINED = ("<listcomp>", "<dictcomp>", "<setcomp>")
"""These are calls only before Python 3.12."""

BUDGETS = Path(__file__).with_name("budgets")
RECORD = "PYCONSUL_RECORD_BUDGETS"
PYTHON = "Python {}.{}".format(*BUDGET_PYTHON)
REMEDY = f"If that is intended, record it with {PYTHON}: {RECORD}=1 python3 dev.py test tests/unit/costs"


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
    """Which functions have moved the total away from the budget; empty if it is within the tolerance.

    A lower cost counts too: otherwise, later changes could use up the gain unnoticed.
    """
    lines = []
    for unit in ("calls", "instructions") if COUNTS_INSTRUCTIONS else ("calls",):
        now, before = getattr(cost, unit), getattr(budget, unit)
        growth = now.total() / before.total() - 1
        if abs(growth) > TOLERANCE:
            lines.append(f"{now.total():.1f} {unit} per request, the budget is {before.total():.1f} ({growth:+.1%}):")
            changes = [(now[name] - before[name], name) for name in now | before if now[name] != before[name]]
            changes.sort(key=lambda each: -abs(each[0]))
            lines += [f"{change:+10.2f}  {name}" for change, name in changes[:FUNCTIONS_SHOWN]]
    return "\n".join(lines)


def check_budget(name: str, cost: Cost) -> None:
    """Fails the test if the cost deviates from the budget of this name, unless budgets are being recorded."""
    path = BUDGETS / f"{name}.tsv"
    if os.environ.get(RECORD):
        assert COUNTS_INSTRUCTIONS, f"budgets are recorded with {PYTHON}"
        cost.write(path)
    if found := deviation(cost, Cost.read(path)):
        pytest.fail(f"{name}: {found}\n{REMEDY}", pytrace=False)


@contextmanager
def counting() -> Iterator[Cost]:
    """Counts what this thread runs in the package ``pyconsul``. Coverage and garbage collection pause meanwhile."""
    cost = Cost()

    def on_call(frame: FrameType, event: str, argument: Any) -> Any:
        package, _, module = frame.f_globals.get("__name__", GENERATED).partition(".")
        if package != "pyconsul":
            return None
        name = f"{module}:{frame.f_code.co_qualname}"
        cost.calls[name] += frame.f_code.co_name not in INLINED
        if not COUNTS_INSTRUCTIONS:
            return None

        def on_instruction(frame: FrameType, event: str, argument: Any) -> None:
            cost.instructions[name] += event == "opcode"

        frame.f_trace_lines, frame.f_trace_opcodes = False, True
        return on_instruction

    tracer, collects = sys.gettrace(), gc.isenabled()
    gc.disable()
    sys.settrace(on_call)
    try:
        yield cost
    finally:
        sys.settrace(tracer)
        if collects:
            gc.enable()
