"""What forgetting and searching cost, in steps and in memory: it follows the result, not the size of the history."""

import tracemalloc
from collections.abc import Callable
from random import Random

import pytest

from pyconsul.state.fsm import commands as c
from pyconsul.state.history.key_history import PAGES_AT_ONCE
from pyconsul.state.history.pages import Page
from pyconsul.state.history.reader import HistoryReader, PageCursor
from tests.support.steps import steps_of
from tests.unit.state.history_machine import HOUR, HistoryMachine

pytestmark = pytest.mark.gate


def filled(rounds: int) -> HistoryMachine:
    server, random = HistoryMachine(), Random(1)
    for _ in range(rounds):
        server.do(c.Txn([c.KVOp("set", b"app/%d" % n, random.randbytes(500)) for n in range(1000)]), HOUR)
    return server


@pytest.fixture
def reads(monkeypatch: pytest.MonkeyPatch) -> list[Page]:
    """Gets each page that is read."""
    found, read = [], Page.read
    monkeypatch.setattr(Page, "read", lambda page: found.append(page) or read(page))
    return found


@pytest.mark.parametrize("recurse", [False, True])
def test_the_cost_of_a_cleanup_step_does_not_grow_with_the_number_of_pending_purges(recurse: bool) -> None:
    longest = []
    for count in (20, 1000):
        server = filled(4)
        for number in range(count):
            server.do(c.HistoryForget(b"app/%d" % (number + 100), recurse))
        longest.append(steps_of(server.machine.tidy))
    assert longest[1] < 2 * longest[0]


def test_purge_of_a_key_completes_although_new_purges_keep_arriving(reads: list[Page]) -> None:
    server = filled(10)
    pages = server.store.history.pages
    for number in range(len(pages) + 40):
        server.do(c.HistoryForget(b"app/%d" % number, False))
        reads.clear()
        server.machine.tidy()
        assert len(reads) <= PAGES_AT_ONCE
    assert not any(change.key == b"app/0" for page in pages for change in next(page.batches()))
    assert len(server.store.history.purges) < 20


def test_a_kv_history_query_reads_only_pages_that_may_match(reads: list[Page]) -> None:
    server = filled(10)
    for number in range(3000):
        server.do(c.KVSet(b"app/5x", b"%d" % number), HOUR)
    for key, recurse, allowed in ((b"", True, []), (b"", True, [(b"b", b"c")]), (b"b", True, [(b"", None)])):
        past = HistoryReader(server.store, key, recurse, allowed)
        assert past.changes(10) == ([], None) and past.undo(1).changes == [] and not reads
    assert len(server.past(b"app/500", False).changes(100)[0]) == 10
    assert len(set(reads)) == 9 < len(server.store.history.pages) / 4


@pytest.fixture(scope="module")
def jobs() -> HistoryMachine:
    """300 values of 64 kB have come and gone, and 300 more have been replaced. Their pages are small."""
    server = HistoryMachine()
    for number in range(600):
        server.do(c.KVSet(b"job/%d" % number, b"x" * 64_000))
    for number in range(600):
        server.do(c.KVDelete(b"job/%d" % number) if number % 2 else c.KVSet(b"job/%d" % number, b""), HOUR)
    return server


SEARCHES: dict[str, Callable[[HistoryReader], object]] = {
    "the latest": lambda past: past.latest(1, with_values=False),
    "the latest of all": lambda past: past.latest(1000, with_values=False),
    "deleted": lambda past: past.latest(1, only_deleted=True),
    "changes": lambda past: past.changes(1),
    "older changes": lambda past: past.changes(1, PageCursor(700, 10**9)),
    "a state": lambda past: list(past.state(1)),
    "an undo that deletes": lambda past: past.undo(1),
    "a plan without values": lambda past: past.undo(601, with_values=False),
}


@pytest.mark.parametrize("name", SEARCHES)
def test_a_kv_history_query_keeps_only_the_values_of_its_result_in_memory(jobs: HistoryMachine, name: str) -> None:
    tracemalloc.start()
    try:
        SEARCHES[name](jobs.past(b"job/"))
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert peak < 600 * 64_000 / 10


def test_recursive_delete_compresses_only_a_bounded_number_of_history_pages() -> None:
    server, random = HistoryMachine(), Random(1)
    for _ in range(2):
        for number in range(300):
            server.do(c.KVSet(b"app/%d" % number, random.randbytes(20_000)), HOUR)
    before = set(server.store.history.pages)
    server.do(c.KVDeleteTree(b"app/"))
    made = set(server.store.history.pages) - before
    assert sum(isinstance(each, Page) for each in made) == PAGES_AT_ONCE < len(made) / 5
    assert len(server.past().undo(601).changes) == 300
