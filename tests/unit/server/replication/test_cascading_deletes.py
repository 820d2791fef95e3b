"""What ends with a node is ended before it if it is much; the result is the same."""

from typing import Any

import pytest

from pyconsul.model.acl import AuthMethod, Token
from pyconsul.model.catalog import CRITICAL, PASSING, Check, Node, Service
from pyconsul.model.session import Session
from pyconsul.server.replication.cascading_deletes import KEYS_AT_ONCE, ROWS_AT_ONCE, TOKENS_AT_ONCE, split_cascade
from pyconsul.state.acl import AUTH_METHODS
from pyconsul.state.fsm.apply import StateMachine
from pyconsul.state.fsm.commands import AclDelete, Command, Deregister, Register, SessionDestroy
from pyconsul.state.store import Store
from tests.support.steps import Steps

NODE = Node("", "big", "10.0.0.1", "dc1")
FAILS = Register(NODE, None, [Check("big", "alive", "alive", CRITICAL)])
STEPS_MAX = 600_000
"""Lines of Python that take less than 50 ms."""


def filled(services: int, sessions: int, keys: int) -> StateMachine:
    machine = StateMachine(Store())
    store = machine.store
    store.registration.put_node(1, NODE)
    store.registration.put_check(1, Check("big", "alive", "alive", PASSING))
    for number in range(services):
        store.registration.put_service(1, Service("big", f"s{number}", "web"))
        store.registration.put_check(1, Check("big", f"c{number}", "c", PASSING, service_id=f"s{number}"))
    for number in range(sessions):
        id_ = f"{number:08x}-0000-0000-0000-000000000000"
        store.sessions.create(1, Session(id_, "", "big", 0, "release", "", None, None, ["alive"]))
        for key in range(keys):
            store.kv.acquire(1, b"%d/%d" % (number, key), b"", 0, id_)
    return machine


def applied(machine: StateMachine, command: Command[Any]) -> tuple[int, int]:
    """How many entries it takes, and the most steps of one."""
    entries = [*split_cascade(command, machine.store), command]
    with Steps() as steps:
        for entry in entries:
            assert not isinstance(machine.apply(machine.applied_index + 1, entry), Exception)
            steps.turn()
    return len(entries), steps.longest


@pytest.mark.gate
@pytest.mark.parametrize("command", [Deregister("big"), Deregister("big", check_id="alive"), FAILS])
def test_a_large_cascading_delete_is_split_into_bounded_entries(command: Command[Any]) -> None:
    machine = filled(3 * ROWS_AT_ONCE, 3, KEYS_AT_ONCE // 2)
    entries, longest = applied(machine, command)
    assert entries >= 4 and longest < STEPS_MAX
    assert machine.store.sessions.list() == [] and machine.store.kv.get(b"0/0").session == ""  # type: ignore[union-attr]
    if command == Deregister("big"):
        catalog = machine.store.catalog
        assert not (catalog.nodes() or catalog.services() or catalog.checks())


def test_many_checks_of_a_node_are_deleted_in_entries_of_their_own_before_the_node() -> None:
    machine = filled(1, 0, 0)
    for number in range(ROWS_AT_ONCE):
        machine.store.registration.put_check(1, Check("big", f"n{number}", "n", PASSING))
    catalog, left = machine.store.catalog, []
    for index, part in enumerate(list(split_cascade(Deregister("big"), machine.store)), 2):
        machine.apply(index, part)
        left.append(len(catalog.checks()))
    assert left == [2, 1] and [check.check_id for check in catalog.checks()] == ["c0"]


def test_many_services_of_a_node_are_deleted_in_entries_of_their_own_before_the_node() -> None:
    machine, left = filled(2 * ROWS_AT_ONCE + 1, 0, 0), []
    for index, part in enumerate(list(split_cascade(Deregister("big"), machine.store)), 2):
        machine.apply(index, part)
        left.append(len(machine.store.catalog.services_of_node("big")))
    assert left == [ROWS_AT_ONCE + 1, 1, 0]


def test_a_small_cascading_delete_is_not_split() -> None:
    store = filled(ROWS_AT_ONCE, 3, 10).store
    for command in (Deregister("big"), Deregister("big", "s1"), Deregister("none"), FAILS, Register(NODE)):
        assert list(split_cascade(command, store)) == []


def test_sessions_of_a_deregistered_service_end_in_entries_of_their_own() -> None:
    machine = filled(1, 0, 0)
    machine.store.registration.put_check(1, Check("big", "more", "more", PASSING, service_id="s0"))
    for number in range(KEYS_AT_ONCE + 1):
        id_ = f"{number:08x}-0000-0000-0000-000000000000"
        checks = [["c0", "more"], ["c0"], ["more"]][number % 3]
        machine.store.sessions.create(1, Session(id_, "", "big", 0, "release", "", None, None, checks))
    entries, _ = applied(machine, Deregister("big", "S0"))
    assert entries == KEYS_AT_ONCE + 2 and machine.store.sessions.list() == []


def test_tokens_of_a_deleted_auth_method_are_deleted_in_bounded_entries() -> None:
    machine = StateMachine(Store())
    machine.store.acl.set(1, AuthMethod("ci", "jwt"))
    for number in range(2 * TOKENS_AT_ONCE + 1):
        machine.store.acl.set(1, Token(f"a{number}", f"s{number}", auth_method="ci"))
    entries, longest = applied(machine, AclDelete(AUTH_METHODS, ["ci"]))
    assert entries == 3 and longest < STEPS_MAX
    assert not machine.store.acl.tokens.values() and not machine.store.acl.auth_methods.values()


def test_deregistering_a_check_ends_only_the_sessions_that_depend_on_it() -> None:
    store = filled(1, 3, KEYS_AT_ONCE // 2).store
    assert list(split_cascade(Deregister("big", check_id="c0"), store)) == []
    first = list(split_cascade(Deregister("big", check_id="alive"), store))
    assert len(first) == 3 and set(first) == {SessionDestroy(session.id) for session in store.sessions.list()}
