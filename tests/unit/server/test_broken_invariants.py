"""An InvariantError of the Raft core ends the leader's task. It is never taken for a refusal and retried."""

import logging
from unittest.mock import AsyncMock, Mock

import pytest

from pyconsul.errors import InvariantError
from pyconsul.raft.messages import Configuration, Server
from pyconsul.server.leadership.autopilot_runner import NONE, AutopilotRunner
from pyconsul.server.leadership.leader_loop import LeaderLoop
from pyconsul.server.leadership.reconcile import DropServer
from pyconsul.server.leadership.retry import Retry
from pyconsul.system.clock import SystemClock

LOG = logging.getLogger("test")


@pytest.fixture
def raft() -> Mock:
    configuration = Configuration((Server("s2", "10.0.0.2:8300", False),))
    return Mock(core=Mock(configuration=configuration), propose_configuration=Mock(side_effect=InvariantError))


async def test_a_leader_task_that_raises_invariant_error_is_not_retried() -> None:
    with pytest.raises(InvariantError):
        await Retry(LOG, "waiting").repeat(AsyncMock(side_effect=[InvariantError, AssertionError]), 0)


async def test_reconciliation_propagates_an_invariant_error_of_raft(raft: Mock) -> None:
    loop = LeaderLoop(Mock(), raft, SystemClock(), LOG, Mock(), AsyncMock(), AsyncMock(), Mock(), dict)
    with pytest.raises(InvariantError):
        await loop._act(DropServer("s2"), "")


async def test_autopilot_propagates_an_invariant_error_of_raft_from_a_promotion_or_a_removal(raft: Mock) -> None:
    runner = AutopilotRunner(raft, SystemClock(), LOG, Mock(), Mock(), dict)
    runner._autopilot = Mock(promotions=lambda *_: ["s2"])
    with pytest.raises(InvariantError):
        runner._promote(0, Mock())
    with pytest.raises(InvariantError):
        await runner._remove(Mock(), Mock(node_status=NONE))
