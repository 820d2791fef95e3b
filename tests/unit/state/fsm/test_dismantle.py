"""Large deletes, and a state machine that was replaced, free their memory in steps."""

import gc
import weakref

from pyconsul.model.txn import KVOp
from pyconsul.state.fsm.apply import TIDY_KEYS, StateMachine
from pyconsul.state.fsm.commands import ExpiringTxn, KVDeleteTree, KVSet
from pyconsul.state.sorted_map import BLOCK_MAX
from pyconsul.state.store import Store

KEYS = 3 * BLOCK_MAX


def filled() -> StateMachine:
    machine = StateMachine(Store())
    for index in range(1, KEYS + 1):
        machine.apply(index, KVSet(b"%d" % index, b"x"))
    return machine


def test_a_store_is_freed_in_steps_without_the_garbage_collector() -> None:
    machine = filled()
    steps = sum(1 for _ in machine.dismantle())
    assert steps >= KEYS // BLOCK_MAX
    assert len(machine.store.kv) == 0 and machine.store.kv.list(b"") == []
    gone = weakref.ref(machine)
    gc.disable()
    try:
        del machine
        assert gone() is None
    finally:
        gc.enable()


def test_keys_of_a_large_recursive_delete_are_freed_in_steps() -> None:
    machine = filled()
    machine.apply(KEYS + 1, KVDeleteTree(b""))
    assert len(machine.store.kv) == 0
    steps = 1
    while machine.store.kv.tidy():
        steps += 1
    assert steps > KEYS // BLOCK_MAX
    machine.tidy()  # nothing is left, and nothing happens


def test_one_step_frees_far_fewer_keys_if_they_have_a_ttl_because_each_takes_longer() -> None:
    machine, count = StateMachine(Store()), TIDY_KEYS
    machine.apply(1, ExpiringTxn([KVOp("set", b"%d" % number) for number in range(count)], [1000] * count, 1))
    machine.apply(2, KVDeleteTree(b""))
    assert machine.tidy() and len(machine.store.kv.deadlines) >= count / 2
    while machine.tidy():
        pass
    assert len(machine.store.kv.deadlines) == 0


def test_keys_of_many_small_recursive_deletes_are_freed_in_one_step() -> None:
    machine = StateMachine(Store())
    for number in range(500):
        machine.apply(2 * number + 1, KVSet(b"jobs/%d/state" % number, b""))
        machine.apply(2 * number + 2, KVDeleteTree(b"jobs/%d/" % number))
    machine.tidy()
    assert machine.store.kv.tidy() == 0
