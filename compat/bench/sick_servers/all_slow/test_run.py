"""The conditions reach real processes. Only lower bounds are checked, which a busy machine keeps."""

import pytest

from compat.bench.sick_servers.all_slow.run import SeedPlan, measure
from pyconsul.testing.processes import PYCONSUL
from tests.support.netns import reason_against
from tests.support.slow_conditions import Conditions

ALL_CONDITIONS_WITHOUT_AN_EVENT = 36


@pytest.mark.slow
def test_measured_write_pause_includes_the_injected_fsync_and_network_delays(tmp_path):
    if reason := reason_against():
        pytest.skip(reason)
    plan = SeedPlan(ALL_CONDITIONS_WITHOUT_AN_EVENT, PYCONSUL, str(tmp_path), seconds=4.0)
    conditions = Conditions.of(plan.seed)
    assert measure(plan).figures.pause_seconds >= conditions.sync_seconds + 2 * conditions.round_trip_seconds
