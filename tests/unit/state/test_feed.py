"""The change feed's core, with the topic of a service."""

from typing import Any

import pytest

from pyconsul.model.catalog import Check, Node, Service
from pyconsul.state.catalog import size_of
from pyconsul.state.changes import feed
from pyconsul.state.changes.feed import ItemTopic
from pyconsul.state.changes.topics import ServiceHealth
from pyconsul.state.fsm.apply import StateMachine
from pyconsul.state.fsm.commands import Command, Deregister, Register
from pyconsul.state.store import Store
from tests.support.steps import steps_of


def followed(machine: StateMachine, name: str) -> ItemTopic:
    topic = machine.store.watches.feed.open(ServiceHealth(machine.store, name))
    assert topic.load()
    return topic


def register(name: str, port: int, *checks: Check) -> Register:
    return Register(Node("", "n", "10.0.0.1", "dc1"), Service("", name, name, port=port), list(checks))


def apply(machine: StateMachine, *commands: Command[Any]) -> None:
    for command in commands:
        machine.apply(machine.applied_index + 1, command)


def test_each_log_entry_that_changes_a_subscribed_service_yields_one_event() -> None:
    machine = StateMachine(Store())
    apply(machine, register("web", 0))
    topic = followed(machine, "web")
    apply(
        machine,
        register("other", 1),
        register("web", 2, Check("", "c", "c")),
        register("web", 99, Check("", "", "refused: it has no ID")),
        Deregister("n"),
        register("web", 3),
        Deregister("n", "web"),
    )
    found = [
        (event.index, change.old and change.old.service.port, change.new and change.new.service.port)
        for event in map(topic.event, range(topic.head))
        for change in event.changes
    ]
    assert found == [(3, 0, 2), (5, 2, None), (6, None, 3), (7, 3, None)]
    assert [topic.position_of(index, 0) for index in (1, 2, 3, 7, 8)] == [0, None, 1, 4, None]
    assert [topic.position_of(index, 4) for index in (3, 4, 5)] == [None, 1, 2]


def test_events_of_a_busy_topic_evict_those_of_other_topics_from_the_shared_bounded_buffer(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(feed, "BUFFER_BYTES_MAX", 10 * feed.ITEM_BYTES)
    machine = StateMachine(Store())
    quiet, busy = followed(machine, "quiet"), followed(machine, "busy")
    apply(machine, register("quiet", 1), *(register("busy", port) for port in range(50)))
    assert (quiet.head - quiet.first, busy.head - busy.first) == (0, 11)
    assert (quiet.position_of(1, 0), busy.position_of(2, 0)) == (1, None)


def with_instances(count: int) -> StateMachine:
    machine = StateMachine(Store())
    node = Node("", "N", "10.0.0.1", "dc1", meta={"zone": "a"})
    for number in range(count):
        service = Service("", f"Web{number}", "web", tags=["v1"], meta={"build": str(number)})
        apply(machine, Register(node, service, [Check("", f"c{number}", "c", service_id=service.id, output="up")]))
    return machine


def check_of_node(check_id: str) -> Register:
    return Register(Node("", "N", "10.0.0.1", "dc1", meta={"zone": "a"}), None, [Check("", check_id, "c", notes="x")])


def test_a_check_of_a_node_publishes_each_instance_as_a_read_of_the_catalog_returns_it() -> None:
    machine = with_instances(3)
    topic = machine.store.watches.recent.open("web")
    apply(machine, check_of_node("disk"))
    instances = [machine.store.catalog.health(("n", f"web{number}"), "web") for number in range(3)]
    event = topic.event(0)
    assert [(change.old, change.new) for change in event.changes] == [(None, each) for each in instances]
    assert event.size == sum(map(size_of, instances))


def test_the_checks_of_a_node_are_examined_once_for_all_its_instances() -> None:
    count, steps = 100, []
    for checks in (0, 20):
        machine = with_instances(count)
        apply(machine, *(check_of_node(f"other{number}") for number in range(checks)))
        steps.append(steps_of(lambda machine=machine: apply(machine, check_of_node("disk"))))
    assert steps[1] - steps[0] < 2 * count
