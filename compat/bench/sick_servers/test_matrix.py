"""Three rows of the matrix, with bounds that a busy machine keeps. An agent that stays with its server fails them."""

import pytest

from compat.bench.sick_servers.cells import STALE
from compat.bench.sick_servers.faults import NO_EFFECT
from compat.bench.sick_servers.run import Plan, measure
from pyconsul.testing.processes import PYCONSUL
from tests.support.netns import reason_against

FAULT_S = 14.0
BOUND_S = 8.0


@pytest.mark.slow
@pytest.mark.parametrize(
    "row", ["cut-off/follower", pytest.param("hung-disk/follower", marks=pytest.mark.storage), "catching-up/follower"]
)
def test_agent_serves_requests_again_soon_after_its_server_is_cut_off_stalls_or_lags(row, tmp_path):
    if reason := reason_against():
        pytest.skip(reason)
    result = measure(Plan(row, "pyconsul", ["pyconsul"], {"pyconsul": PYCONSUL}, str(tmp_path), FAULT_S))
    print(result)
    assert NO_EFFECT not in result.evidence
    if not result.agents:
        pytest.skip(result.evidence)
    cells = result.agents["pyconsul"].cells
    assert all(cell.demands for cell in cells.values())
    assert {column: cell for column, cell in cells.items() if cell.seconds > BOUND_S} == {}
    assert STALE not in cells["read"].errors
    assert not cells["blocking query"].errors
    assert not result.exited
