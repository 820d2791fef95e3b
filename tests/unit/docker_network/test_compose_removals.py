"""Whether the times of a Docker Engine show that ``compose up`` has removed a network."""

import pytest

from pyconsul.docker_network.compose_removals import is_removal_by_up
from pyconsul.docker_network.overlay.compose import COMPOSE_PROJECT

BEGAN, ENDED = 100.0, 100.2


def event(kind, action, at, **attributes):
    return {"Type": kind, "Action": action, "timeNano": int(at * 1e9), "Actor": {"Attributes": attributes}}


def container_removed(at, project="shop"):
    return event("container", "destroy", at, **{COMPOSE_PROJECT: project})


def network_removed(at, name="net"):
    return event("network", "destroy", at, name=name)


REMOVAL = network_removed(ENDED)


@pytest.mark.parametrize(
    ("events", "created", "expected"),
    [
        pytest.param([REMOVAL], [ENDED + 0.006, ENDED + 1], True, id="creation-at-once"),
        pytest.param([REMOVAL], [BEGAN - 0.01], True, id="concurrent-creation"),
        pytest.param([REMOVAL], [ENDED + 0.038], False, id="creation-by-a-new-process"),
        pytest.param([REMOVAL], [BEGAN - 60], False, id="old-containers"),
        pytest.param([REMOVAL], [], False, id="no-containers"),
        pytest.param([], [ENDED], False, id="forgotten-event"),
        pytest.param([network_removed(ENDED, "other")], [ENDED], False, id="other-network"),
        pytest.param([container_removed(99.9), REMOVAL], [ENDED], False, id="down"),
        pytest.param([container_removed(99.9, "blog"), REMOVAL], [ENDED], True, id="down-of-another-project"),
        pytest.param([container_removed(99.6), network_removed(99.8), REMOVAL], [ENDED], True, id="up-after-down"),
        pytest.param([REMOVAL, event("network", "prune", ENDED)], [ENDED], False, id="prune"),
        pytest.param([event("network", "prune", 99.9), REMOVAL], [ENDED], True, id="up-after-a-prune"),
    ],
)
def test_a_removal_is_by_up_if_the_project_creates_something_sooner_than_a_new_process_could(events, created, expected):
    assert is_removal_by_up("net", BEGAN, {"shop"}, events, created) == expected
