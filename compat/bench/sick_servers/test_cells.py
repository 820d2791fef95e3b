"""The figures of a cell, and which of them miss the goal."""

from compat.bench.sick_servers.cells import COLUMNS, STALE, Cell, Mark, Result, Served, cell
from compat.bench.sick_servers.table import figures

GOOD = Cell(0.1, 0.0, True, 100, {})


def result(servers, agent, seconds, changes=GOOD, errors=None, session_lost=False, ended=True):
    cells = dict.fromkeys(COLUMNS, Cell(seconds, 0.0, ended, 100, errors or {}))
    return Result(servers, "cut-off/leader", "", {agent: Served(cells, session_lost)}, changes)


def test_an_outage_lasts_until_a_later_request_succeeds():
    requests = [Mark(time, time) for time in (10, 11, 12, 13)]
    responses = [Mark(10.5, 10), Mark(13.5, 13), Mark(19, 11)]
    assert cell(requests, responses, [(12.5, "500")], 10, 20) == Cell(2.5, 1, True, 4, {"500": 1})


def test_watcher_outage_lasts_until_the_fault_ends_if_the_latest_change_arrives_only_afterwards():
    changes = [Mark(11, level=7), Mark(12, level=8)]
    seen = [Mark(10.9, level=7), Mark(15, level=7), Mark(21, level=8)]
    assert cell(changes, seen, [], 10, 20) == Cell(8, 2, False, 2, {})


def test_requests_and_errors_outside_the_fault_period_are_not_counted():
    assert cell([Mark(1, 1), Mark(21, 21)], [], [(2, "500"), (22, "500")], 10, 20) == Cell(0, 0, True, 0, {})


def test_table_flags_an_outage_over_3_s_a_blocking_query_error_and_a_lost_session():
    assert figures(result("pyconsul", "pyconsul", 3.1), "pyconsul") == [*["**3.1**"] * 6, "kept"]
    failed = result("pyconsul", "pyconsul", 3.0, errors={"500": 2}, session_lost=True)
    assert figures(failed, "pyconsul") == [*["3.0 (2)"] * 3, "**3.0 (2)**", "3.0 (2)", "3.0 (2)", "**lost**"]


def test_table_flags_a_single_stale_read():
    assert figures(result("pyconsul", "consul", 0.3, errors={STALE: 1}), "consul")[0] == "**0.3 (1)**"


def test_table_flags_a_consul_agent_that_waits_longer_than_with_consul_servers():
    ours = result("pyconsul", "consul", 8.0)
    assert figures(ours, "consul", result("consul", "consul", 7.5))[0] == "8.0"
    assert figures(ours, "consul", result("consul", "consul", 2.0))[0] == "**8.0**"


def test_table_does_not_flag_an_unfinished_outage_if_the_outage_with_consul_is_unfinished_too():
    ours = result("pyconsul", "consul", 24.0, ended=False)
    assert figures(ours, "consul", result("consul", "consul", 21.0, ended=False))[0] == ">24.0"
    assert figures(ours, "consul", result("consul", "consul", 21.0))[0] == "**>24.0**"


def test_table_shows_a_dash_for_watchers_when_no_write_is_acknowledged():
    stuck = result("consul", "consul", 0.0, changes=Cell(24.9, 0.1, False, 100, {}))
    assert figures(stuck, "consul") == [*["0.0"] * 3, *["–"] * 3, "kept"]
    assert figures(result("pyconsul", "consul", 2.0), "consul", stuck)[3] == "2.0"
