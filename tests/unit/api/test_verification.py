"""``/v1/operator/raft/verify``."""

import json

import pytest

from pyconsul.model.verification import AGREES, DIFFERS, ServerVerdict, Verification
from tests.kit.memory import MemoryAgent

pytestmark = pytest.mark.consensus

PATH = "/v1/operator/raft/verify"


@pytest.mark.parametrize("method", ["POST", "PUT"])
async def test_get_returns_the_last_state_verification_result_without_starting_a_verification(method: str) -> None:
    agent = MemoryAgent()
    for _ in range(2):
        before = await agent.fetch("GET", PATH)
        assert json.loads(before.body) == {"Status": "none", "Index": 0, "Time": None, "Servers": []}
    verified = await agent.fetch(method, PATH)
    assert json.loads(verified.body)["Status"] == AGREES
    assert (await agent.fetch("GET", f"{PATH}?stale")).body == verified.body


async def test_diverged_state_is_reported_with_status_200_and_the_differing_tables(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    agent = MemoryAgent()
    verdict = ServerVerdict("id", "b", DIFFERS, ["keys"], "it is out of service", False, ["/data/state-5.snap"])
    result = Verification(7, 86_400_500_000_000, [verdict])
    monkeypatch.setattr(agent.backend.operators, "last_verification", lambda: result)
    response = await agent.fetch("GET", PATH)
    assert response.status == 200
    server = {
        "ID": "id",
        "Node": "b",
        "Status": "differs",
        "Tables": ["keys"],
        "Detail": "it is out of service",
        "InService": False,
        "Copies": ["/data/state-5.snap"],
    }
    expected = {"Status": "differs", "Index": 7, "Time": "1970-01-02T00:00:00Z", "Servers": [server]}
    assert json.loads(response.body) == expected
