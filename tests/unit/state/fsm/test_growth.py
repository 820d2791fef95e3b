"""Which commands count as growth, and the sizes that they are compared with."""

import random
from typing import Any

import pytest

from pyconsul.model.acl import Token
from pyconsul.model.catalog import Check, Node, Service
from pyconsul.model.lock_flags import SEMAPHORE_FLAGS
from pyconsul.model.session import Session
from pyconsul.state.fsm import commands as c
from pyconsul.state.fsm.apply import StateMachine
from pyconsul.state.fsm.growth import LOCK_VALUE_BYTES, DataKind, growing_kinds
from pyconsul.state.store import Store

NODE = Node("", "n", "10.0.0.1", "dc1")


def service(id_: str, **fields: Any) -> Service:
    return Service(node="n", id=id_, service=id_, **fields)


def txn(*ops: tuple[Any, ...]) -> c.Txn:
    return c.Txn([c.KVOp(*op) for op in ops])


def apply(machine: StateMachine, *commands: c.Command[Any]) -> None:
    for command in commands:
        machine.apply(machine.applied_index + 1, command)


@pytest.fixture
def machine() -> StateMachine:
    machine = StateMachine(Store())
    apply(machine, c.KVSet(b"a/1", b"1234"), c.KVSet(b"a/2", b"1234"))
    apply(machine, c.Register(NODE, service("web")), c.AclSet(Token("known", "known")))
    return machine


@pytest.mark.parametrize(
    "command",
    [
        c.KVSet(b"new", b""),
        c.KVSet(b"a/1", b"12345"),
        c.KVCas(b"new", b"", 0, 0),
        c.KVLock(b"new", b"x" * (LOCK_VALUE_BYTES + 1), 0, "s"),
        txn(("delete", b"missing"), ("set", b"b/1", b"1")),
        txn(("delete", b"a/1"), ("delete", b"a/1"), ("set", b"b/1", b"1234"), ("set", b"b/2", b"1234")),
        txn(("delete-tree", b"a/"), ("delete-tree", b"a"), ("set", b"b/1", b"x" * 50)),
        c.Txn([c.KVOp("delete", b"a/1"), c.ServiceOp("set", service("db"))]),
        c.Register(NODE, service("db")),
        c.AclSet(Token("new", "new")),
    ],
)
def test_added_kv_bytes_new_services_and_new_tokens_count_as_data_growth(machine: StateMachine, command: Any) -> None:
    assert growing_kinds(command, machine.store, replicates_tokens=False)


@pytest.mark.parametrize(
    "command",
    [
        c.KVSet(b"a/1", b"4321"),
        c.KVDelete(b"a/1"),
        c.KVDeleteTree(b""),
        c.KVLock(b"new", b"holder", 0, "s"),
        c.KVUnlock(b"a/1", b"a longer value", 0, "s"),
        c.KVCas(b"new/.lock", b'{"Holders": {}}', SEMAPHORE_FLAGS, 0),
        txn(("delete", b"a/1"), ("set", b"b/1", b"1234")),
        txn(("delete-tree", b"a/"), ("set", b"a/1", b"1234"), ("set", b"a/3", b"1234")),
        txn(("check-not-exists", b"new"), ("lock", b"new", b"holder")),
        c.Txn([c.ServiceOp("delete", service("db"))]),
        c.SessionCreate(Session("s", "", "n", 0, "release", "", None, None, [])),
        c.Register(NODE, service("web", tags=["more"]), [Check(node="n", check_id="new", name="new")]),
        c.Register(Node("", "joins", "10.0.0.2", "dc1"), service("consul")),
        c.AclSet(Token("known", "known", "edited")),
        c.AclSet(Token("anonymous", "anonymous")),
        c.AclBootstrap(Token("first", "first")),
        c.AclDelete("tokens", ["known"]),
    ],
)
def test_deletes_locks_sessions_and_in_place_updates_do_not_count_as_data_growth(
    machine: StateMachine, command: Any
) -> None:
    assert not growing_kinds(command, machine.store, replicates_tokens=False)


@pytest.mark.parametrize("local", [False, True])
def test_only_local_tokens_count_as_data_growth_in_a_secondary_datacenter(machine: StateMachine, local: bool) -> None:
    kinds = growing_kinds(c.AclSet(Token("new", "new", local=local)), machine.store, replicates_tokens=True)
    assert kinds == [DataKind.TOKENS] * local


def test_transaction_that_adds_a_service_and_a_key_counts_as_growth_of_both(machine: StateMachine) -> None:
    command = c.Txn([c.KVOp("set", b"new"), c.ServiceOp("set", service("db"))])
    assert growing_kinds(command, machine.store, replicates_tokens=False) == [DataKind.INSTANCES, DataKind.KEYS]


def test_disk_size_of_instances_includes_their_nodes_and_checks(machine: StateMachine) -> None:
    store = machine.store
    rest = store.snapshot_size() - DataKind.INSTANCES.disk_size(store)
    apply(machine, c.Register(Node("", "m", "10.0.0.2", "dc1"), None))
    apply(machine, c.Register(NODE, service("db"), [Check(node="n", check_id="new", name="new")]))
    assert store.snapshot_size() - DataKind.INSTANCES.disk_size(store) == rest


def test_tracked_sizes_equal_those_of_the_same_state_restored_from_a_snapshot(machine: StateMachine) -> None:
    failing = [c.KVOp("delete-tree", b"a/"), c.KVOp("set", b"a/1", b"x"), c.KVOp("delete", b"a/1")]
    apply(machine, c.Txn([*failing, c.ServiceOp("set", service("db")), c.KVOp("get", b"missing")]))
    apply(machine, c.Register(NODE, service("web", tags=["more"])), c.KVSet(b"a/1", b"longer"), c.KVDelete(b"a/2"))
    apply(machine, c.KVSet(b"b/1", b"1"), c.KVDeleteTree(b"b/"), c.AclDelete("tokens", ["known"]))
    machine.tidy()
    restored = StateMachine(Store())
    restored.restore(machine.snapshot())
    assert (machine.store.size, machine.store.snapshot_size()) == (restored.store.size, restored.store.snapshot_size())


@pytest.mark.parametrize("is_deleted", [False, True])
def test_the_estimate_of_a_snapshot_includes_what_the_key_history_keeps(
    machine: StateMachine, is_deleted: bool
) -> None:
    apply(machine, c.HistoryKeep(True, 0, 1))
    apply(machine, *(c.KVSet(b"leak/%d" % number, random.Random(number).randbytes(2000)) for number in range(600)))
    if is_deleted:
        apply(machine, c.KVDeleteTree(b"leak/"))
        machine.store.kv.tidy()
    assert 0.95 < machine.store.snapshot_size() / sum(map(len, machine.snapshot())) < 1.15
