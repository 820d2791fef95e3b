"""The history of keys against a slow and obvious model: a copy of all keys after each command."""

import copy
import zlib
from collections.abc import Iterator
from typing import Any

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from pyconsul.model.catalog import Check, Node
from pyconsul.model.history import BY_KEY, BY_UNDO, FOREVER, Author, Change
from pyconsul.model.kv import KVEntry
from pyconsul.model.session import Session
from pyconsul.state.fsm import commands as c
from pyconsul.state.fsm.audit_header import parse_header, with_header, with_header_of, with_timestamp, without_header
from pyconsul.state.fsm.state_stream import encode_rows
from pyconsul.state.history import key_history
from pyconsul.state.history import pages as history_pages
from pyconsul.state.history.limits import excess, expired
from pyconsul.state.history.reader import (
    LOCKED,
    ROUTINE,
    TOO_LARGE,
    TOO_OFTEN,
    HistoryReader,
    KeyVersion,
    NotRetainedError,
    PageCursor,
)
from pyconsul.state.history.rows import OPEN, change_rows, head_row
from pyconsul.state.store import KEYS
from tests.unit.state.history_machine import BEGUN, HOUR, HistoryMachine, holds

SESSION = "a0000000-0000-4000-8000-000000000001"
NAMES = [b"a", b"a/", b"a/b", b"a/c/d", b"b"]
NODE = Node("", "n", "10.0.0.1", "dc1")

names = st.sampled_from(NAMES)
values = st.binary(max_size=3)
edits = st.one_of(
    st.builds(c.KVSet, names, values, st.integers(0, 2)),
    st.builds(c.KVDelete, names),
    st.builds(c.KVDeleteTree, st.sampled_from([b"", b"a", b"a/"])),
    st.lists(
        st.builds(c.KVOp, st.sampled_from(["set", "delete", "delete-tree", "get"]), names, values), max_size=4
    ).map(lambda ops: c.Txn([*ops])),
)
locks = st.one_of(
    st.builds(c.KVLock, names, values, st.just(0), st.just(SESSION)),
    st.builds(c.KVUnlock, names, values, st.just(0), st.just(SESSION)),
)
pauses = st.sampled_from([0, 1000, 100_000, 30 * HOUR])


@pytest.fixture
def server() -> HistoryMachine:
    return HistoryMachine()


@pytest.fixture
def small(monkeypatch: pytest.MonkeyPatch) -> None:
    """Everything happens with a few changes that else takes thousands."""
    set_small(monkeypatch)


def set_small(patch: pytest.MonkeyPatch) -> None:
    for module in (key_history, history_pages):
        patch.setattr(module, "PAGE_BYTES", 150)
    for name, value in (("OPEN_MAX", 3), ("CLOSED_AT_ONCE", 2), ("SMALL_TREE_KEYS", 2), ("PACE_MAX", 3)):
        patch.setattr(key_history, name, value)


def known(server: HistoryMachine, index: int) -> dict[bytes, Any]:
    return {
        key: (was.value, was.flags) if isinstance(was, KeyVersion) else was for key, was in server.past().state(index)
    }


def states_of(server: HistoryMachine, steps: list[tuple[Any, int, bool]]) -> dict[int, dict[bytes, tuple[bytes, int]]]:
    """By index. A restart and the work in the background change nothing."""
    states = {server.machine.applied_index: server.content()}
    for command, pause, is_tidy in steps:
        index = server.do(command, pause)
        states[index] = server.content()
        if is_tidy:
            before = b"".join(server.machine.snapshot())
            server.machine.tidy()
            assert b"".join(server.machine.snapshot()) == before
            server.restart()
            assert b"".join(server.machine.snapshot()) == before
    return states


@settings(max_examples=50, deadline=None)
@given(st.lists(st.tuples(edits, st.just(100_000), st.booleans()), max_size=30))
def test_the_history_reproduces_every_former_state(steps: list[tuple[Any, int, bool]]) -> None:
    with pytest.MonkeyPatch.context() as patch:
        set_small(patch)
        server = HistoryMachine()
        for index, content in states_of(server, steps).items():
            assert known(server, index) == content


@settings(max_examples=50, deadline=None)
@given(st.lists(st.tuples(edits | locks, pauses, st.booleans()), max_size=30))
def test_former_values_are_correct_even_for_locked_or_frequently_rewritten_keys(
    steps: list[tuple[Any, int, bool]],
) -> None:
    """Of what changed quickly, or under a lock, it need not know everything."""
    with pytest.MonkeyPatch.context() as patch:
        set_small(patch)
        server = HistoryMachine()
        server.do(c.Register(Node("", "n", "10.0.0.1", "dc1")))
        server.do(c.SessionCreate(Session(SESSION, "", "n", 0, "delete", "", [], None, [])))
        for index, content in states_of(server, steps).items():
            found = known(server, index)
            certain = {key: value for key, value in found.items() if value != TOO_OFTEN}
            assert certain.items() <= content.items() and content.keys() <= found.keys()


removals = st.one_of(
    st.builds(c.HistoryTrim, st.sampled_from([b"a", b"a/", b"b"]), st.integers(1, 5), st.just(0)),
    st.builds(c.HistoryKeep, st.just(True), st.integers(5, 15), st.just(0)),
    st.builds(c.HistoryExclude, st.lists(st.sampled_from([b"a/", b"a/c", b"b"]), unique=True), st.just(0)),
    st.just("damage"),
)
"""``up_to`` counts back from the newest entry."""


@pytest.mark.gate
@settings(max_examples=150, deadline=None)
@given(st.lists(st.tuples(edits | edits | removals, st.booleans()), min_size=10, max_size=40), st.data())
def test_history_never_returns_a_wrong_value_and_reports_its_gaps(
    steps: list[tuple[Any, bool]], data: st.DataObject
) -> None:
    with pytest.MonkeyPatch.context() as patch:
        set_small(patch)
        server = HistoryMachine()
        states = {1: (server.now, server.content())}
        for command, is_restarted in steps:
            if command == "damage":
                if pages := [page for page in server.store.history.pages if page.size]:
                    data.draw(st.sampled_from(pages)).source = b"garbage"
                continue
            if isinstance(command, c.HistoryExclude):
                command = msgspec.structs.replace(command, at=server.now + HOUR)
            elif isinstance(command, c.HistoryTrim | c.HistoryKeep):
                up_to = max(1, len(states) - command.up_to)
                command = msgspec.structs.replace(command, up_to=up_to, at=states[up_to][0])
            index = server.do(command, HOUR)
            states[index] = server.now, server.content()
            if is_restarted:
                server.machine.tidy()
                server.store.history.discard_damaged()
                server.restart()
        for index, (at, content) in states.items():
            for key, recurse in ((b"", True), *((name, False) for name in NAMES)):
                if index >= server.store.history.since:
                    wanted = {name: was for name, was in content.items() if recurse or name == key}
                    check_state(server.past(key, recurse), index, wanted)
                    check_state(past := server.past(key, recurse), past.index_at(at, FOREVER), wanted)


def check_state(past: HistoryReader, index: int, content: dict[bytes, tuple[bytes, int]]) -> None:
    """What is told is true, by ``state`` and by ``undo``, and each key that is not told is named."""
    found = dict(past.state(index))
    assert {key: content.get(key) for key, was in found.items() if isinstance(was, KeyVersion)} == {
        key: (was.value, was.flags) for key, was in found.items() if isinstance(was, KeyVersion)
    }
    gaps = tuple(prefix for prefix, _ in past.gaps(index))
    assert all(key in found or key.startswith(gaps) for key in content)
    assert all(isinstance(was, KeyVersion) or key.startswith(gaps) for key, was in found.items())
    for step in past.undo(index).changes:
        assert (step.then and (step.then.value, step.then.flags)) == content.get(step.key)


@settings(max_examples=50, deadline=None)
@given(st.lists(st.tuples(edits | st.builds(c.HistoryForget, names, st.booleans()), st.integers(0, 2)), max_size=40))
def test_snapshot_bytes_do_not_depend_on_the_progress_of_background_cleanup(steps: list[tuple[Any, int]]) -> None:
    with pytest.MonkeyPatch.context() as patch:
        set_small(patch)
        patch.setattr(key_history, "PAGES_AT_ONCE", 1)
        idle, busy = HistoryMachine(), HistoryMachine()
        for command, rounds in steps:
            for each in (idle, busy):
                each.do(command, HOUR)
            for _ in range(rounds):
                busy.machine.tidy()
            assert b"".join(idle.machine.snapshot()) == b"".join(busy.machine.snapshot())
        whole = idle.past().changes(1000)[0]
        assert busy.past().changes(1000)[0] == whole
        newest = {each.change.key: each for each in reversed(whole)}
        assert busy.past().latest(3) == [each for each in whole if newest[each.change.key] is each][:3]


def test_change_records_author_time_and_old_and_new_value(server: HistoryMachine) -> None:
    server.do(c.KVSet(b"dsn", b"old"), HOUR, "setup")
    made = server.do(c.KVSet(b"dsn", b"new", 7), HOUR, "deploy")
    server.do(c.KVSet(b"other", b"x"))
    gone = server.do(c.KVDelete(b"dsn"), HOUR)
    [deleted, changed, created], more = server.past(b"dsn", False).changes(10)
    assert more is None
    assert (deleted.change.index, deleted.before, deleted.after) == (gone, KeyVersion(b"new", 3, 7, 2, 3), None)
    assert (changed.change.index, changed.change.at) == (made, BEGUN + 2 * HOUR)
    assert msgspec.msgpack.decode(changed.change.by, type=Author).name == "deploy"
    assert (changed.before, changed.after) == (KeyVersion(b"old", 3, 0, 2, 2), KeyVersion(b"new", 3, 7, 2, 3))
    assert (created.before, created.after) == (None, changed.before)


def test_the_history_is_listed_page_by_page(server: HistoryMachine, small: None) -> None:
    for number in range(20):
        server.do(c.KVSet(b"k%d" % number, b"v"))
    server.do(c.KVDeleteTree(b"k"))  # many changes with the same index
    whole, end = server.past().changes(100)
    assert end is None and len(whole) == 40

    def pages() -> Iterator[Any]:
        place: PageCursor | None = None
        while True:
            found, place = server.past().changes(7, place)
            yield from found
            if place is None:
                return

    assert list(pages()) == whole
    assert [each.change.key for each in server.past().latest(3)] == [b"k0", b"k1", b"k10"]


@pytest.mark.gate
def test_lock_churn_and_frequently_rewritten_keys_barely_grow_the_history(server: HistoryMachine) -> None:
    server.do(c.Register(Node("", "n", "10.0.0.1", "dc1")))
    server.do(c.SessionCreate(Session(SESSION, "", "n", 0, "delete", "", [], None, [])))
    edited = server.do(c.KVSet(b"config", b"by a person"), HOUR)
    for number in range(20_000):
        server.do(c.KVSet(b"heartbeat", b"%d" % number), 5000)
        server.do(c.KVLock(b"lock", b"held", 0, SESSION), by=f"host {number % 3}")
        server.do(c.KVDelete(b"lock") if number % 2 else c.KVDeleteTree(b"lock"))
    found, _ = server.past(b"heartbeat", False).changes(1000)
    assert len(found) == key_history.PACE_MAX + 3  # Two series, one of a whole day, and the last write of each.
    assert sum(each.change.count for each in found) == 20_000
    found, _ = server.past(b"lock", False).changes(1000)
    assert len(found) == 2 * (key_history.SERIES_ITEMS_MAX + 1)
    assert sum(each.change.count for each in found) == 40_000
    assert server.store.history.size == 0 and len(server.store.history.closed) < 100
    assert known(server, edited)[b"config"] == (b"by a person", 0)
    assert known(server, edited + 30_000)[b"heartbeat"] == TOO_OFTEN


@pytest.mark.parametrize(
    "end", [c.SessionDestroy(SESSION), c.Deregister("n"), c.Register(NODE, None, [Check("n", "c", "c", "critical")])]
)
def test_key_deleted_with_its_session_is_recorded_at_the_time_the_session_ended(
    server: HistoryMachine, end: Any
) -> None:
    server.do(c.Register(NODE, None, [Check("n", "c", "c", "passing")]))
    server.do(c.SessionCreate(Session(SESSION, "", "n", 0, "delete", "", ["c"], None, ["c"])))
    server.do(c.KVSet(b"a", b"1"))
    server.do(c.KVLock(b"a", b"1", 0, SESSION))
    server.do(end, 30 * HOUR)
    [deleted, _], _ = server.past(b"a", False).changes(10)
    assert (deleted.after, deleted.change.at) == (None, server.now)


@pytest.mark.parametrize("delete", [c.KVDelete(b"beat/1"), c.KVDeleteTree(b"beat/")])
def test_undo_restores_the_last_value_of_a_deleted_frequently_rewritten_key(
    server: HistoryMachine, delete: Any
) -> None:
    for number in range(30):
        server.do(c.KVSet(b"beat/1", b"%d" % number, 0), after_ms=1000)
    server.do(delete, after_ms=1000)
    past = server.past()
    [change] = past.undo(past.last_change()).changes
    assert change.then is not None and change.then.value == b"29"


def undone(server: HistoryMachine, key: bytes) -> dict[bytes, bytes | None]:
    past = server.past(key, key.endswith(b"/"))
    return {step.key: step.then and step.then.value for step in past.undo(past.last_change()).changes}


@pytest.mark.parametrize("asked", [b"app/state", b"app/"])
def test_undo_reverts_only_the_last_write_of_a_series(server: HistoryMachine, asked: bytes) -> None:
    server.do(c.Register(NODE))
    server.do(c.SessionCreate(Session(SESSION, "", "n", 0, "delete", "", [], None, [])))
    server.do(c.KVSet(b"app/state", b"good"))
    server.do(c.KVSet(b"app/other", b""))
    server.do(c.KVLock(b"app/state", b"being edited", 0, SESSION))
    server.do(c.KVUnlock(b"app/state", b"bad", 0, SESSION))
    assert undone(server, asked) == {b"app/state": b"being edited"}
    for number in range(1, 13):
        server.do(c.KVSet(b"app/quick", b"%d" % number))
    assert undone(server, asked.replace(b"state", b"quick")) == {b"app/quick": b"11"}


def test_undo_of_a_folder_reverts_only_the_last_of_a_series_of_transactions(server: HistoryMachine) -> None:
    for number in range(1, 15):
        server.do(c.Txn([c.KVOp("set", key, b"%d" % number) for key in (b"app/a", b"app/b")]))
    assert undone(server, b"app/") == {b"app/a": b"13", b"app/b": b"13"}


def test_undo_restores_a_deleted_folder_although_its_lock_was_taken_again(server: HistoryMachine) -> None:
    server.do(c.Register(NODE))
    server.do(c.SessionCreate(Session(SESSION, "", "n", 0, "delete", "", [], None, [])))
    server.do(c.KVSet(b"app/dsn", b"kept"))
    server.do(c.KVLock(b"app/leader", b"a", 0, SESSION))
    server.do(c.KVDeleteTree(b"app/"))
    assert undone(server, b"app/") == {b"app/dsn": b"kept", b"app/leader": b"a"}
    server.do(c.KVLock(b"app/leader", b"a", 0, SESSION))
    assert undone(server, b"app/") == {b"app/dsn": b"kept"}


@pytest.mark.parametrize(
    "afterwards",
    [c.SessionDestroy(SESSION), c.KVUnlock(b"app/held", b"", 0, SESSION), c.KVDelete(b"app/held")],
    ids=["session ends", "released", "deleted"],
)
def test_undo_of_an_edit_in_a_folder_leaves_and_names_a_lock_that_has_ended_since(
    server: HistoryMachine, afterwards: c.Command[Any]
) -> None:
    server.do(c.Register(NODE))
    server.do(c.SessionCreate(Session(SESSION, "", "n", 0, "delete", "", [], None, [])))
    server.do(c.KVSet(b"app/dsn", b"good"))
    server.do(c.KVLock(b"app/held", b"host", 0, SESSION))
    edit = server.do(c.KVSet(b"app/dsn", b"bad"))
    server.do(afterwards)
    assert undone(server, b"app/") == {b"app/dsn": b"good"}
    assert server.past(b"app/").undo(edit - 1).left == [(b"app/held", ROUTINE)]
    assert undone(server, b"app/held") == {b"app/held": b"host"}


def test_undo_of_an_edit_in_a_folder_does_not_rewind_a_heartbeat(server: HistoryMachine) -> None:
    for number in range(15):
        server.do(c.KVSet(b"app/beat", b"%d" % number))
    for value in (b"good", b"bad"):
        server.do(c.KVSet(b"app/dsn", value))
    server.do(c.KVSet(b"app/beat", b"15"))
    assert undone(server, b"app/") == {b"app/dsn": b"good"}


def test_undo_of_a_folder_does_not_pass_over_an_undo_in_a_series(server: HistoryMachine) -> None:
    for number in range(20):
        server.do(c.KVSet(b"app/beat", b"%d" % number))
        if number == 15:
            server.do(c.KVSet(b"app/dsn", b"edited"))
    server.do(c.KVSet(b"app/beat", b"18"), way=BY_UNDO)
    assert undone(server, b"app/") == {b"app/beat": b"19"}


def test_an_undo_is_not_coalesced_even_in_a_series_of_many_authors(server: HistoryMachine) -> None:
    for number in range(50):
        server.do(c.KVSet(b"counter", b"%d" % number), by=f"host {number}")
    undo = server.do(c.KVSet(b"counter", b"48"), by="operator", way=BY_UNDO)
    for number in range(50):
        server.do(c.KVSet(b"counter", b"%d" % number), by=f"host {number}")
    assert known(server, undo - 1) == {b"counter": (b"49", 0)}


def test_edits_of_a_key_are_all_kept_although_a_lock_has_just_had_its_name(server: HistoryMachine) -> None:
    server.do(c.Register(NODE))
    server.do(c.SessionCreate(Session(SESSION, "", "n", 0, "delete", "", [], None, [])))
    server.do(c.KVLock(b"a", b"held", 0, SESSION))
    server.do(c.KVDelete(b"a"))
    edits = {server.do(c.KVSet(b"a", value)): {b"a": (value, 0)} for value in (b"1", b"2", b"3", b"4")}
    assert {index: known(server, index) for index in edits} == edits


@pytest.mark.parametrize("way", [BY_KEY, BY_UNDO])
def test_another_author_does_not_move_the_daily_value_of_a_heartbeat(server: HistoryMachine, way: str) -> None:
    """If it did, replaying a log would coalesce a value that the release which wrote the log has kept."""
    server.do(c.Register(NODE))
    server.do(c.SessionCreate(Session(SESSION, "", "n", 0, "delete", "", [], None, [])))
    beats = [
        server.do(c.KVLock(b"a", b"%d" % hour, 0, SESSION), HOUR, *(("bob", way) if hour == 5 else ("robot", BY_KEY)))
        for hour in range(40)
    ]
    assert known(server, beats[23]) == {b"a": (b"23", 0)}


def test_a_lock_that_is_created_again_keeps_the_value_of_a_day_after_that_creation(server: HistoryMachine) -> None:
    """Otherwise, replaying a log would coalesce a value that the release which wrote the log has kept."""
    server.do(c.Register(NODE))
    server.do(c.SessionCreate(Session(SESSION, "", "n", 0, "delete", "", [], None, [])))
    for _ in range(2):
        server.do(c.KVLock(b"a", b"earlier", 0, SESSION))
        server.do(c.KVDelete(b"a"), 3 * HOUR)
    beats = [server.do(c.KVLock(b"a", b"0", 0, SESSION))]
    server.restart()
    beats += [server.do(c.KVLock(b"a", b"%d" % hour, 0, SESSION), HOUR) for hour in range(1, 40)]
    assert known(server, beats[23]) == {b"a": (b"23", 0)}
    assert sum(each.change.count for each in server.past().changes(100)[0]) == 44


def test_undo_refuses_if_a_stored_item_has_coalesced_the_last_write(server: HistoryMachine) -> None:
    """Snapshots of earlier releases have such items, whose old value is not the one that the last write replaced."""
    first = server.do(c.KVSet(b"a", b"1"))
    last = server.do(c.KVSet(b"a", b"3"))
    merged = Change(b"a", last, BEGUN, b"", b"0", 1, 0, 1, 1, 2, first, BEGUN, key_history.PACE_MAX, False)
    server.store.history.load([head_row(0, BEGUN, BEGUN), *change_rows(OPEN, [merged])])
    past = server.past(b"a", False)
    assert past.undo(past.last_change()) == (last - 1, [], [(b"a", TOO_OFTEN)])


def test_a_reader_is_not_affected_by_later_writes_to_a_series(server: HistoryMachine) -> None:
    for count in range(1, 15):
        server.do(c.KVSet(b"a", b"%d" % count))
        past = server.past()
        before = copy.deepcopy(past.changes(100))
        for value in (b"x", b"y", b"z")[: 3 * (count >= key_history.PACE_MAX)]:
            server.do(c.KVSet(b"a", value))
        assert past.changes(100) == before


@pytest.mark.parametrize("how", ["keep", "trim", "forget"])
def test_a_value_dropped_from_an_unfinished_series_is_absent_from_later_snapshots(
    server: HistoryMachine, how: str
) -> None:
    for number in range(12):
        server.do(c.KVSet(b"db/password", b"%d" % number), by="robot")
    server.do(c.KVSet(b"db/password", b"hunter2"), by="bob")
    replaced = server.do(c.KVSet(b"db/password", b"new"), by="robot")
    server.do(c.KVSet(b"db/password", b"newer"), by="carol")
    assert holds(server, b"hunter2")
    commands = {"keep": c.HistoryKeep(True, replaced, BEGUN), "trim": c.HistoryTrim(b"db/", replaced, BEGUN)}
    server.do(commands.get(how, c.HistoryForget(b"db/password", False)))
    assert not holds(server, b"hunter2")
    assert len(server.past().changes(10)[0]) == (how != "forget")


def test_undo_of_a_folder_skips_a_frequently_rewritten_key_and_reverts_the_last_edit(server: HistoryMachine) -> None:
    for number in range(60):
        server.do(c.KVSet(b"app/beat", b"%d" % number), 1000)
        if number in (30, 40):
            server.do(c.KVSet(b"app/dsn", b"%d" % number))
    assert undone(server, b"app/") == {b"app/dsn": b"30"}


def test_a_change_of_a_large_value_is_recorded_without_the_value(server: HistoryMachine) -> None:
    made = server.do(c.KVSet(b"large", b"x" * (history_pages.VALUE_MAX + 1)), HOUR)
    server.do(c.KVSet(b"large", b"small"), HOUR)
    [change, _], _ = server.past().changes(10)
    assert change.before == KeyVersion(None, history_pages.VALUE_MAX + 1, 0, made, made)
    assert server.past().undo(made).left == [(b"large", TOO_LARGE)]


def test_an_undo_restores_a_deleted_folder(server: HistoryMachine, small: None) -> None:
    for number in range(9):
        server.do(c.KVSet(b"app/%d" % number, b"%d" % number, number), HOUR)
    before = server.content()
    server.do(c.KVDeleteTree(b"app/"), HOUR)
    server.do(c.KVSet(b"elsewhere", b"1"), HOUR)
    past = server.past(b"app/")
    undo = past.undo(past.last_change())
    assert not undo.left
    for change in undo.changes:
        assert change.now is None and change.then is not None and change.then.value is not None
        server.do(c.KVCas(change.key, change.then.value, change.then.flags, 0))
    assert server.content() == {**before, b"elsewhere": (b"1", 0)}


def test_an_undo_skips_locked_keys(server: HistoryMachine) -> None:
    server.do(c.Register(Node("", "n", "10.0.0.1", "dc1")))
    server.do(c.SessionCreate(Session(SESSION, "", "n", 0, "delete", "", [], None, [])))
    made = server.do(c.KVSet(b"leader", b"1"), HOUR)
    server.do(c.KVLock(b"leader", b"2", 0, SESSION), HOUR)
    assert server.past().undo(made).left == [(b"leader", LOCKED)]


def test_the_kv_history_maps_a_time_to_the_index_of_the_last_write_up_to_then(server: HistoryMachine) -> None:
    times = [(server.do(c.KVSet(b"k%d" % (n % 3), b"%d" % n), HOUR), server.now) for n in range(10)]
    past = server.past()
    for index, at in times:
        assert past.index_at(at, server.now) == past.index_at(at + HOUR - 1, server.now) == index
    with pytest.raises(NotRetainedError):
        past.index_at(BEGUN - 1, server.now)


def test_lookup_by_time_ignores_a_change_that_a_wrong_clock_has_stamped_in_the_future(server: HistoryMachine) -> None:
    server.do(c.KVSet(b"early", b"1"), 24 * HOUR)
    good = server.do(c.KVSet(b"good", b"1"), -23 * HOUR)
    server.do(c.KVSet(b"mistake", b"1"), HOUR)
    assert server.past().index_at(server.now - 1, server.now) == good


def test_no_older_change_is_undone_in_the_place_of_one_that_has_left_the_history(server: HistoryMachine) -> None:
    server.do(c.KVSet(b"app/file", b"1"))
    server.do(c.KVSet(b"app/dsn", b"old"), HOUR)
    older = server.do(c.KVSet(b"app/dsn", b"new"), HOUR)
    mistake = server.do(c.KVDelete(b"app/file"), HOUR)
    server.do(c.HistoryTrim(b"app/file", mistake, server.now))
    with pytest.raises(NotRetainedError, match=f"not in the history; .app/file.*the moment {older - 1} "):
        server.past(b"app/").last_change()
    assert server.past(b"app/dsn", False).last_change() == older - 1


def test_lookup_by_time_does_not_reveal_changes_of_keys_that_the_reader_may_not_see(
    server: HistoryMachine, small: None
) -> None:
    was = {}
    for number in range(9):
        server.do(c.KVSet(b"secret" if number % 3 else b"a", b"%d" % number * 100), HOUR)
        was[server.now] = server.content()[b"a"][0]
    past = HistoryReader(server.store, b"", True, [(b"a", b"a\0")])
    indexes = {at: past.index_at(at, server.now) for at in was}
    assert len(set(indexes.values())) == len(set(was.values())) == 3
    assert {at: [known.value for _, known in past.state(index)] for at, index in indexes.items()} == {
        at: [value] for at, value in was.items()
    }


def test_changes_beyond_the_age_or_size_limit_are_dropped_from_the_history(server: HistoryMachine, small: None) -> None:
    indexes = [server.do(c.KVSet(b"k%d" % (n % 3), b"%d" % n), HOUR) for n in range(50)]
    assert expired(server.store.history, BEGUN, BEGUN + 999 * HOUR, FOREVER) is None
    assert excess(server.store.history, 1 << 20, False) is None
    old = expired(server.store.history, BEGUN + 9 * HOUR + 1, BEGUN + 999 * HOUR, FOREVER)
    assert (old.up_to, old.at) == (indexes[8], BEGUN + 9 * HOUR)
    size = server.store.history.size
    found = excess(server.store.history, size // 2, False)
    up_to = found.up_to
    server.do(c.HistoryKeep(True, up_to, found.at))
    assert 0 < server.store.history.size <= size // 2
    assert known(server, up_to) != {} and server.past().since == up_to
    with pytest.raises(NotRetainedError):
        server.past().state(up_to - 1)
    assert all(each.change.index > up_to for each in server.past().changes(1000)[0])
    server.do(c.HistoryKeep(False))
    server.do(c.KVSet(b"k", b"v"))
    assert not server.store.history.on and not server.store.history.open


def test_forgetting_a_key_removes_its_values_from_queries_and_history_pages(
    server: HistoryMachine, small: None
) -> None:
    for number in range(30):
        server.do(c.KVSet(b"app/secret", b"secret %d" % number), HOUR)
        server.do(c.KVSet(b"app/other", b"other %d" % number), HOUR)
    server.do(c.KVDeleteTree(b"app/"))
    others = server.past(b"app/other").changes(1000)
    server.do(c.HistoryForget(b"app/secret", recurse=False))
    assert server.past(b"app/secret").changes(10) == ([], None)
    kept = b"".join(server.machine.snapshot())
    while server.store.history.purges:
        server.machine.tidy()
    assert b"".join(server.machine.snapshot()) == kept
    assert server.past(b"app/other").changes(1000) == others
    held = [change.was for page in server.store.history.pages for change in next(page.batches())]
    assert any(b"other" in was for was in held if was) and not any(b"secret" in was for was in held if was)


@pytest.mark.parametrize("later", [0, 1, 2000], ids=["open", "closed", "in a page"])
@pytest.mark.parametrize("how", ["keep", "trim", "exclude"])
def test_a_value_dropped_from_the_kv_history_is_absent_from_later_snapshots(
    server: HistoryMachine, later: int, how: str
) -> None:
    server.do(c.KVSet(b"db/password", b"hunter2"))
    gone = server.do(c.KVDelete(b"db/password"))
    for number in range(later):
        server.do(c.KVSet(b"db/password", b"%d" % number), HOUR)
    assert holds(server, b"hunter2")
    commands = {"keep": c.HistoryKeep(True, gone, BEGUN), "trim": c.HistoryTrim(b"db/", gone, BEGUN)}
    server.do(commands.get(how, c.HistoryExclude([b"db/"], server.now)))
    assert not holds(server, b"hunter2")


def test_expired_value_left_by_an_older_version_is_purged_on_restart(server: HistoryMachine) -> None:
    server.do(c.KVSet(b"db/password", b"hunter2"))
    server.store.history.since = server.do(c.KVDelete(b"db/password"))
    assert holds(server, b"hunter2")
    server.restart()
    assert not holds(server, b"hunter2")


@pytest.mark.parametrize("deleted", [b"", b"app/", b"app/secret/"])
def test_excluded_key_is_not_recorded_when_its_folder_is_deleted(
    server: HistoryMachine, small: None, deleted: bytes
) -> None:
    server.do(c.HistoryExclude([b"app/secret/"], BEGUN))
    for number in range(9):
        server.do(c.KVSet(b"app/secret/%d" % number, b"hunter2"))
        server.do(c.KVSet(b"app/%d" % number, b"plain"))
    server.do(c.KVDeleteTree(deleted))
    assert not holds(server, b"hunter2") and holds(server, b"plain") == (deleted != b"app/secret/")
    for _ in range(9):
        server.machine.tidy()
        assert not any(b"hunter2" in zlib.decompress(page.data) for page in server.store.history.pages if page.size)
    assert not server.store.history.purges and not holds(server, b"hunter2")


def test_a_failed_transaction_records_no_change(server: HistoryMachine) -> None:
    server.do(c.Txn([c.KVOp("set", b"a"), c.KVOp("delete-tree", b""), c.KVOp("check-index", b"b", b"", 0, 7)]))
    assert server.past().changes(10) == ([], None)


def test_the_history_starts_anew_after_a_restore(server: HistoryMachine) -> None:
    server.do(c.HistoryExclude([b"secret/"], BEGUN))
    server.do(c.KVSet(b"a", b"before"), HOUR)
    [rows] = encode_rows([KVEntry(b"a", b"restored", 0, 900, 900)])
    server.do(c.RestorePiece("i", 0, KEYS, rows))
    end = server.do(c.RestoreEnd("i", 1, 900, 900), HOUR) + server.store.shift
    assert server.past().since == end > 900 and server.past().changes(10) == ([], None)
    assert server.store.history.excluded == (b"secret/",)
    with pytest.raises(NotRetainedError):
        server.past().index_at(server.now - 1, server.now)
    server.do(c.KVSet(b"a", b"after"), HOUR)
    assert known(server, end) == {b"a": (b"restored", 0)}


def test_the_audit_header_is_added_parsed_and_removed() -> None:
    command = c.encode(c.KVSet(b"a", b"b"))
    data = with_header(command, b"me", 77)
    assert parse_header(data) == (77, b"me") and without_header(data) == command
    assert parse_header(with_timestamp(data, 78)) == (78, b"me")
    assert parse_header(command) == (0, b"") and without_header(command) == with_timestamp(command, 5) == command
    assert (
        with_header_of(b"\x90", data) == with_header(b"\x90", b"me", 77) and with_header_of(b"\x90", command) == b"\x90"
    )
