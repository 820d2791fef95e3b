"""When a seed counts as worse than a baseline."""

import pytest

from compat.bench.sick_servers.all_slow.run import SeedResult
from compat.bench.sick_servers.all_slow.verdict import CONSUL, OURS, RELEASE, table, to_repeat, verdict
from tests.support.slow_workload import Figures


def result(failed=0, pause=5.0, lost=0, lock=20.0, missing=0):
    return SeedResult("", Figures(300, [(1.0, "500")] * failed, pause, lost, lock), missing, "", "", "")


GOOD, BAD = result(), result(failed=50, pause=30.0, lost=2, lock=60.0, missing=1)


@pytest.mark.parametrize("figure", [{"failed": 3}, {"pause": 7.1}, {"lost": 1}, {"lock": 23.1}, {"missing": 1}])
def test_result_worse_than_a_baseline_beyond_tolerance_is_rerun_with_that_baseline(figure):
    runs = {OURS: [result(**figure)], RELEASE: [BAD], CONSUL: [GOOD]}
    assert (verdict(runs), to_repeat(runs)) == ("looks worse than consul", [OURS, CONSUL])


@pytest.mark.parametrize("ours", [[result(failed=2, pause=6.9, lock=22.9)], [BAD, GOOD, GOOD]])
def test_verdict_is_not_worse_than_baseline_for_small_differences_or_one_bad_run_of_three(ours):
    runs = {OURS: ours, RELEASE: [GOOD], CONSUL: [GOOD]}
    assert (verdict(runs), to_repeat(runs)) == ("not worse", [])


def test_verdict_is_worse_than_baseline_when_two_of_three_runs_are_bad():
    *_, row = table({1: {OURS: [BAD, GOOD, BAD], RELEASE: [GOOD] * 3, CONSUL: []}})
    assert "| 3 / 3 / 0 | **50 / 0 / –** |" in row
    assert row.endswith("| **worse** than 0.3.0 |")


def test_verdict_is_incomplete_when_a_baseline_has_no_runs():
    assert verdict({OURS: [GOOD], RELEASE: [GOOD], CONSUL: []}) == "incomplete"
