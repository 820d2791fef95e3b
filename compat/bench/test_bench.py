"""The benchmarks in their smallest form, so that they keep working. This says nothing about speed."""

import shlex
import shutil
import subprocess
import sys
from contextlib import nullcontext
from pathlib import Path

import pytest

from compat.bench import deployed
from compat.bench.__main__ import BENCHMARKS, main, parse_arguments
from compat.bench.day import run as day
from compat.bench.day.answers import Answers
from compat.bench.day.play import Outcome
from compat.bench.peers import peer_makers
from compat.bench.requests import full_title
from compat.bench.results import Cell, Results, Table
from compat.bench.rows import ROWS
from compat.bench.survey import run as survey
from tests.support.browser_settings import CHROMIUM
from tests.support.paths import ROOT


@pytest.fixture
def bench(tmp_path):
    """Runs a benchmark with one table, and returns its medians by row and column."""

    def run(*arguments):
        command = [sys.executable, "-m", "compat.bench", *arguments, f"--out={tmp_path}"]
        ended = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False, timeout=880)
        assert ended.returncode == 0, ended.stdout[-1500:] + ended.stderr[-5000:]
        results = Results.read(tmp_path / "results.json")
        assert ended.stdout == results.markdown() == (tmp_path / "results.md").read_text()
        (table,) = results.tables.values()
        return {row: {column: cell.median for column, cell in cells.items()} for row, cells in table.rows.items()}

    return run


def test_results_table_shows_medians_and_fills_gaps_from_an_earlier_run():
    earlier, results = Results("", ""), Results("bench", "two cores")
    for peer in ("ours", "theirs"):
        earlier.table("work").add("GET", peer, 7, "/s")
    for rate in (1000, 9000, 2000):
        results.table("work").add("GET", "ours", rate, "/s")
    results.table("work").add("start", "ours", 0.12345, "s")
    results.fill_from(earlier)
    assert results.markdown().splitlines()[2:] == [
        "| work | ours | theirs |",
        "| --- | --: | --: |",
        "| GET | 2,000/s | 7/s |",
        "| start | 0.123 s | – |",
        "",
        "Medians of up to 3 measurements.",
    ]


@pytest.mark.parametrize(
    ("value", "text"), [(34_614, "35,000"), (99.7, "100"), (12.4, "12"), (2, "2.0"), (0.704, "0.70")]
)
def test_a_figure_is_rounded_to_significant_digits(value, text):
    assert Cell("", [value]).text(digits=2) == text


@pytest.mark.parametrize(
    ("setting", "is_refused"),
    [('-gcflags="all=-l -dwarf=false"', True), ("-gcflags=-l", True), ("-gcflags=all=-N", True),
     ("-gcflags=-lang=go1.20", False), ('-ldflags="-s -w"', False)],
)  # fmt: skip
def test_benchmark_refuses_a_consul_binary_built_without_inlining(setting, is_refused, tmp_path):
    (program := tmp_path / "consul").write_text(f"\nbuild\t-compiler=gc\nbuild\t{setting}\nbuild\tGOOS=linux\n")
    program.chmod(0o755)
    with pytest.raises(SystemExit, match="--for-benchmarks") if is_refused else nullcontext():
        assert "consul" in peer_makers([f"consul={program}"])


def test_benchmark_row_titles_are_unique():
    assert len(set(map(full_title, ROWS))) == len(ROWS)


def test_survey_summarizes_the_ratios_of_rows_that_cost_both_programs_something():
    table = Table()
    for title, (ours, theirs) in {"behind": (2, 1), "even": (1, 1), "ahead": (1, 16), "free": (0, 1)}.items():
        survey.record(table, title, {"pyconsul": ours, "consul": theirs})
    summary = "The ratio to consul, in 3 rows: median 1.00, geometric mean 2.00, 1 below 0.7."
    assert survey.summary_of(table, "ratio to consul") == summary


def answered(*bodies):
    answers = Answers()
    for body in bodies:
        answers.add_json("question", body)
    return answers


@pytest.mark.parametrize(
    ("ours", "theirs", "are_equal"),
    [
        (b'[{"Key":"a","ModifyIndex":1},{"Key":"b"}]', b'[{"Key":"b"},{"ModifyIndex":2,"Key":"a"}]', True),
        (b'[{"Key":"a","Value":"1"},{"Key":"b"}]', b'[{"Key":"a"},{"Key":"b","Value":"1"}]', False),
        (b'[{"Checks":[{"Status":"passing"}]}]', b'[{"Checks":[{"Status":"critical"}]}]', False),
        (b'{"app-1":["http"]}', b'{"app-2":["http"]}', False),
        (b"", b"[]", False),
    ],
)  # fmt: skip
def test_day_compares_the_content_of_answers_but_not_their_order_or_indexes(ours, theirs, are_equal):
    assert answered(ours).differences(answered(theirs)) == ([] if are_equal else ["question"])


def test_day_notices_an_answer_that_only_one_program_has_given():
    once, twice = answered(b"[]"), answered(b"[]", b"[]")
    assert once.differences(twice) == twice.differences(once) == ["question"]


def test_day_alternates_the_programs_and_reports_the_means_of_the_seeds(monkeypatch, tmp_path):
    played = []

    def play(peer, fleet, hours):
        played.append(peer.name)
        seconds = len(played) ** 2 / 1000
        phases = {"server": {"start": seconds, "DNS": 0.002}, "client agent": {"start": 0.002, "DNS": 0.0}}
        return Outcome(phases, {"server": len(played) * 2**20, "client agent": 2**20})

    monkeypatch.setattr(day, "play", play)
    (program := tmp_path / "old").touch(0o755)
    results, arguments = Results("", ""), parse_arguments(["day", f"--peer=old={program}", "--seeds", "7", "8", "9"])
    day.run(arguments, results)
    assert played == ["pyconsul", "release", "release", "pyconsul", "pyconsul", "release"]
    (table,) = results.tables.values()
    columns = ("server: pyconsul", "server: old", "server: ratio", "both: ratio")
    rows = {row: [cells[column].median for column in columns] for row, cells in table.rows.items()}
    assert rows["start"] == pytest.approx([42 / 3, 49 / 3, 49 / 42, 55 / 48])
    assert rows["the whole day"] == pytest.approx([48 / 3, 55 / 3, 55 / 48, 61 / 54])
    assert rows["… with seed 8"] == pytest.approx([18, 11, 11 / 18, 13 / 20])
    assert "client agent: ratio" not in table.rows["DNS"]
    assert rows["peak memory"] == pytest.approx([10 / 3, 11 / 3, 11 / 10, 14 / 13])


@pytest.mark.slow
@pytest.mark.parametrize("name", BENCHMARKS)
def test_each_benchmark_loads_and_has_help(name, capsys):
    with pytest.raises(SystemExit, match="0"):
        main([name, "--help"])
    assert "--out FOLDER" in capsys.readouterr().out


@pytest.mark.slow
@pytest.mark.skipif(not (shutil.which("wrk") and shutil.which("dnsperf")), reason="wrk or dnsperf is not installed")
@pytest.mark.timeout(900)
def test_requests_benchmark_measures_all_groups_except_failover_and_draws_a_chart(bench, tmp_path):
    groups = "overview,frequent,one,https,three,many-services,fairness,growth"
    rows = bench("requests", "--tiny", "--rounds=1", "--peers=pyconsul", f"--groups={groups}")
    for title in (
        "renewal of a session",
        "one server, GET",
        "three servers, PUT at a follower",
        "wakes 1,000 blocking queries",
        "A of each node",
        "while `top` measures",
        "start with 1,000,000 keys",
    ):
        assert any(title in row for row in rows)
    assert (tmp_path / "chart.svg").read_text().startswith("<svg")


@pytest.mark.slow
@pytest.mark.skipif(not all(map(shutil.which, ("wrk", "dnsperf", "ss"))), reason="wrk, dnsperf or ss is not installed")
@pytest.mark.timeout(300)
def test_deployed_benchmark_reports_results_for_the_leader_and_a_follower(bench):
    rows = bench("deployed", "--tiny", "--rounds=1", "--seconds=1")
    assert rows["GET, 1 at a time"]["leader: pyconsul"] > 0 and rows["GET, 32 at a time"]["follower: pyconsul"] > 0
    assert set(deployed.ROWS) < set(rows)


def twin(folder, *agent_flags):
    """Returns the option for a peer that is this checkout's pyconsul, whose agents get further flags."""
    (program := folder / "twin").write_text(
        f'#!/bin/sh\n[ "$1" = agent ] && set -- "$@" {shlex.join(agent_flags)}\n'
        f'exec {shlex.quote(sys.executable)} -m pyconsul_cli "$@"\n'
    )
    program.chmod(0o755)
    return f"--peer=twin={program}"


@pytest.mark.slow
def test_day_reports_each_phase_for_both_agents_of_programs_that_agree(bench, tmp_path):
    rows = bench("day", "--scale=0.05", "--hours=3", "--seeds=1", twin(tmp_path))
    assert list(rows)[:3] == ["start", "fill", "blocking queries begin"]
    assert list(rows)[-3:] == ["monitoring", "the whole day", "peak memory"]
    assert len(rows) == 15 and all(row["server: pyconsul"] > 0 and row["server: twin"] > 0 for row in rows.values())
    assert rows["registrations at the client agent"]["client agent: ratio"] > 0


@pytest.mark.slow
@pytest.mark.parametrize(
    ("flag", "question"),
    [
        ("-hcl=dns_config { a_record_limit = 1 }", "DNS A app-0.service.consul"),
        ('-hcl=services = [{ name = "extra" }]', "catalog/services"),
    ],
)
def test_day_fails_and_names_the_question_if_a_peer_answers_differently(flag, question, tmp_path):
    results = Results("", "")
    day.run(parse_arguments(["day", "--scale=0.01", "--hours=1", "--seeds=1", twin(tmp_path, flag)]), results)
    (failure,) = results.failures
    assert "twin and pyconsul differ" in failure and question in failure


@pytest.mark.slow
def test_survey_reports_a_cost_for_every_row(bench):
    rows = bench("survey", "--tiny", "--scale=0.02")
    assert list(rows) == [title for kind in survey.SUBJECTS for title in survey.titles_of(kind)]
    assert rows["kv: command `members`"]["pyconsul"] > 0


@pytest.mark.slow
def test_idle_benchmark_reports_resource_use_of_idle_agents(bench):
    rows = bench("idle", "--settle=0", "--seconds=3", "--rounds=1")
    assert len(rows) == 12 and all(row["pyconsul"] > 0 for row in rows.values())


@pytest.mark.slow
@pytest.mark.skipif(not shutil.which("wrk"), reason="wrk is not installed")
def test_history_benchmark_reports_write_rates_with_and_without_history(bench):
    (row,) = bench("history-rate", "--rounds=1", "--seconds=1", "--keys=10").values()
    assert row["without"] > 0 and row["with"] > 0


@pytest.mark.slow
def test_token_replication_benchmark_reports_its_timings(bench):
    """The benchmark sees only steps of over 5 ms, and with few tokens a fast machine has none."""
    rows = bench("token-replication", "--tokens=20000")
    assert rows["time"]["all"] > 0 and rows["secondary: longest step, CPU time"]["all"] > 0


@pytest.mark.slow
def test_bulk_benchmark_reports_a_figure_for_every_operation(bench):
    rows = bench("bulk", "--keys=200", "--rounds=1")
    assert len(rows) == 18 and all(row["pyconsul"] > 0 for row in rows.values())


@pytest.mark.slow
def test_pagination_benchmark_reports_timings_for_each_key_count(bench):
    rows = bench("pages", "--keys=500,1000", "--requests=1")
    assert len(rows) == 9 and all(row["500 keys"] > 0 and row["1,000 keys"] > 0 for row in rows.values())


@pytest.mark.slow
def test_stream_benchmark_reports_fewer_bytes_for_streams_than_for_blocking_queries(bench):
    rows = bench("stream", "--keys=100", "--watchers=2", "--seconds=0.01")
    sent = {title: row["bytes"] for title, row in rows.items()}
    assert 0 < sent["pyconsul, stream"] < sent["pyconsul, blocking query, gzip"] < sent["pyconsul, blocking query"]


@pytest.mark.slow
@pytest.mark.skipif(not Path(CHROMIUM).exists(), reason="Chromium is not installed")
def test_web_ui_benchmark_reports_a_row_for_each_page(bench):
    pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)")
    rows = bench("web-ui", "--nodes=5", "--seconds=0.2")
    assert list(rows) == ["no tab", "overview", "services", "nodes", "service web"]


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_no_request_blocks_the_event_loop_too_long_on_a_server_with_much_data(bench):
    """The benchmark fails if a step is too long."""
    assert "the server starts again and leads" in bench("longest-steps")
