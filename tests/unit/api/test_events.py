"""Which events an agent keeps: the filters of a peer, applied to the services here."""

import uuid

import pytest

from pyconsul.errors import OverBudgetError
from pyconsul.local.events import EventBuffer, concerns
from pyconsul.model.user_event import EVENT_PREFIX, UserEvent, encode_user_event

SERVICES = {"web": ["v1", "blue"], "web-admin": [], "db": ["v2"]}


def event(node: str = "", service: str = "", tag: str = "") -> UserEvent:
    return UserEvent(str(uuid.UUID(int=7)), "deploy", b"", node, service, tag, 1, 1)


@pytest.mark.parametrize(
    ("asked", "expected"),
    [
        (event(), True),
        (event(node="^host"), True),
        (event(node="^other"), False),
        (event(service="^web"), True),
        (event(service="cache"), False),
        (event(service="web", tag="^v1$"), True),
        (event(service="web", tag="^v2$"), False),
        (event(service="admin", tag=".*"), False),
        (event(node="host", service="db", tag="v"), True),
        (event(node="("), False),
        (event(tag="v9"), True),
    ],
)
def test_event_filters_select_the_agents_that_keep_an_event(asked: UserEvent, expected: bool) -> None:
    assert concerns(asked, "host-1", SERVICES) is expected


@pytest.mark.parametrize(
    ("asked", "services"),
    [
        (event(service="web", tag="(a?b?){200}"), {"web": ["ab" * 4000]}),
        (event(service="(a?b?){200}"), {f"service-{number}": [] for number in range(300)}),
        (event(service="web", tag="(.{1,60}){1,16}"), SERVICES),
    ],
    ids=["long tag", "many services", "too large"],
)
def test_too_expensive_event_filters_are_refused(asked: UserEvent, services: dict[str, list[str]]) -> None:
    events = EventBuffer()
    with pytest.raises(OverBudgetError):
        events.receive(EVENT_PREFIX + asked.name, encode_user_event(asked), 1, "host-1", services)
    assert len(events) == 0


def test_ordinary_event_filters_stay_within_budget_on_an_agent_with_2000_services() -> None:
    services = {f"service-with-a-long-name-{number}": ["production", f"v{number}"] for number in range(2000)}
    assert concerns(event(service="^service-.*-1999$", tag="^v[0-9]+$"), "host-1", services)
