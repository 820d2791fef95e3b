"""What the simulator's checker accepts as a session's end, whenever the response to its renewal arrives."""

from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from pyconsul.model.session import Session
from pyconsul.state.effects import SessionEnded
from tests.sim.runtime import Violation
from tests.sim.servers.invariants import Checker


@pytest.mark.parametrize("response_is_late", [False, True])
@pytest.mark.parametrize(("ended_at", "too_early"), [(14.0, True), (24.9, True), (25.0, False), (35.0, False)])
def test_the_checker_reports_a_session_only_if_it_ends_less_than_one_ttl_after_its_renewal_was_requested(
    ended_at, too_early, response_is_late
):
    """A paused follower can hold the leader's response until the session has rightly expired."""
    checker = Checker(SimpleNamespace(now=ended_at))
    checker.session_alive("s", 10.0, asked_at=0.0)
    ended = SessionEnded(Session("s", "", "node", 0, "release", "10s", None, None, []), [])
    steps = [lambda: checker.session_alive("s", 10.0, asked_at=15.0), lambda: checker.effects(None, [ended], True)]
    with pytest.raises(Violation, match="promised until 25") if too_early else nullcontext():
        for step in reversed(steps) if response_is_late else steps:
            step()
