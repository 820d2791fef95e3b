"""The change feed's core, with the topic of a key."""

from __future__ import annotations

from typing import Any

import pytest

from pyconsul.model.txn import KVOp
from pyconsul.state import feed
from pyconsul.state.feed import Topic
from pyconsul.state.fsm.apply import StateMachine
from pyconsul.state.fsm.commands import Command, KVDelete, KVDeleteTree, KVSet, Txn
from pyconsul.state.store import Store
from pyconsul.state.topics import KeyValue


def followed(machine: StateMachine, key: bytes) -> Topic:
    topic = machine.store.watches.feed.follow(KeyValue(machine.store, key), lambda: None)
    assert topic.load()
    return topic


def apply(machine: StateMachine, *commands: Command[Any]) -> None:
    for command in commands:
        machine.apply(machine.applied_index + 1, command)


def test_each_entry_that_changes_the_key_is_one_event() -> None:
    machine = StateMachine(Store())
    apply(machine, KVSet(b"a/b", b"0"))
    topic = followed(machine, b"a/b")
    apply(
        machine,
        KVSet(b"other", b""),
        Txn([KVOp("set", b"a/b", b"1"), KVOp("set", b"a/b", b"2")]),
        Txn([KVOp("set", b"a/b", b"rolled back"), KVOp("check-index", b"a/b", index=999)]),
        KVDeleteTree(b"a/"),
        KVSet(b"a/b", b"3"),
        KVDelete(b"a/b"),
    )
    found = [
        (event.index, change.old and change.old.value, change.new and change.new.value)
        for event in map(topic.event, range(topic.head))
        for change in event.changes
    ]
    assert found == [(3, b"0", b"2"), (5, b"2", None), (6, None, b"3"), (7, b"3", None)]
    assert [topic.position_of(index, 0) for index in (1, 2, 3, 7, 8)] == [0, None, 1, 4, None]
    assert [topic.position_of(index, 4) for index in (3, 4, 5)] == [None, 1, 2]


def test_all_topics_share_one_bounded_buffer(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(feed, "BUFFER_BYTES_MAX", 10 * feed.ITEM_BYTES)
    machine = StateMachine(Store())
    quiet, busy = followed(machine, b"quiet"), followed(machine, b"busy")
    apply(machine, KVSet(b"quiet", b""), *(KVSet(b"busy", b"%d" % number) for number in range(50)))
    assert (quiet.head - quiet.first, busy.head - busy.first) == (0, 10)
    assert (quiet.position_of(1, 0), busy.position_of(2, 0)) == (1, None)
