"""The sizes and pauses that are promised for 1,000,000 keys of 100 bytes (compat/bench/README.md)."""

import gc
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from time import thread_time
from typing import Any

import pytest

from pyconsul.model.txn import TxnResult
from pyconsul.state.fsm import commands as c
from pyconsul.state.fsm.apply import StateMachine
from pyconsul.state.fsm.digests import StateDigests
from pyconsul.state.store import Store

pytestmark = pytest.mark.storage

KEYS = 1_000_000
PAUSE_WRITES_MAX = 10_000
"""A pause may take as long as so many writes, about 50 ms: both take longer on a slow or busy machine."""
ATTEMPTS = 3
MEMORY_MB_MAX = 600


def filled(keys: int) -> StateMachine:
    machine = StateMachine(Store())
    for n in range(keys):
        machine.apply(n + 1, c.KVSet(b"app/config/%08d" % (n * 7919 % keys), b"%0100d" % n))
    return machine


def once_ms(work: Callable[[], object]) -> float:
    start = thread_time()
    work()
    return (thread_time() - start) * 1000


def longest_ms(step: Callable[[], Any]) -> float:
    """The longest of all calls until ``step`` returns None, in processor time: the machine may be busy."""
    longest = 0.0
    while True:
        start = thread_time()
        if step() is None:
            return longest
        longest = max(longest, (thread_time() - start) * 1000)


def pauses_of_a_snapshot(machine: StateMachine) -> dict[str, float]:
    start = thread_time()
    chunks = machine.snapshot()
    taken_ms = (thread_time() - start) * 1000
    size = 0

    def step() -> bytes | None:
        nonlocal size
        chunk = next(chunks, None)
        size += len(chunk or b"")
        return chunk

    longest = longest_ms(step)
    assert size > KEYS * 100
    return {"snapshot": taken_ms, "chunk": longest}


def pauses_of_a_verification(machine: StateMachine) -> dict[str, float]:
    start = thread_time()
    steps = StateDigests(machine.store).steps()
    return {"checkpoint": (thread_time() - start) * 1000, "hashing": longest_ms(lambda: next(steps, 0) is None or None)}


def pauses_of_a_deletion(machine: StateMachine) -> dict[str, float]:
    kv = machine.store.kv
    remove = c.KVOp("delete-tree", b"app/")

    def undone() -> None:
        result = machine.apply(KEYS + 1, c.Txn([remove, c.KVOp("get", b"none")]))
        assert isinstance(result, TxnResult) and result.errors and len(kv) == KEYS

    def removed() -> None:
        result = machine.apply(KEYS + 2, c.Txn([remove]))
        assert isinstance(result, TxnResult) and not result.errors and len(kv) == 0

    def index() -> None:
        assert kv.index_of_prefix(b"app/") == KEYS

    def view() -> None:
        assert len(kv.under(b"app/")) == KEYS

    longest = {step.__name__: once_ms(step) for step in (index, view, undone, removed)}
    longest["tidy"] = longest_ms(lambda: kv.tidy() or None)
    return longest


def long_pauses() -> dict[str, float]:
    """Of a new state, with the number of writes that take as long."""
    start = thread_time()
    machine = filled(KEYS)
    write_ms = (thread_time() - start) * 1000 / KEYS
    pauses = pauses_of_a_snapshot(machine) | pauses_of_a_verification(machine) | pauses_of_a_deletion(machine)
    return {name: ms / write_ms for name, ms in pauses.items() if ms / write_ms > PAUSE_WRITES_MAX}


@pytest.fixture
def without_collector() -> Iterator[None]:
    """Its passes would count for the step in which they happen. Agents shorten them (agent/process/gc_tuning.py)."""
    gc.disable()
    yield
    gc.enable()


@pytest.mark.slow
def test_operations_on_all_keys_do_not_block_the_event_loop(without_collector: None) -> None:
    """A busy machine may make any step long, but not the same one each time."""
    long = long_pauses()
    for _ in range(ATTEMPTS - 1):
        long = {name: writes for name, writes in long_pauses().items() if name in long} if long else {}
    assert long == {}


@pytest.mark.slow
def test_a_million_keys_fit_into_the_memory_budget() -> None:
    """In a process of its own: the peak counts, and includes the interpreter."""
    code = f"import runpy; runpy.run_path({__file__!r}, run_name='memory')"
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert int(done.stdout) < MEMORY_MB_MAX


def report_memory() -> None:
    machine = filled(KEYS)
    assert len(machine.store.kv) == KEYS
    # Not ru_maxrss, which begins with the peak of the process that started this one.
    status = Path("/proc/self/status").read_text()
    print(int(status.partition("VmHWM:")[2].split()[0]) // 1024)


if __name__ == "memory":
    report_memory()
