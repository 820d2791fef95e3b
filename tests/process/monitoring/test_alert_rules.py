"""Each shipped alerting rule, with its real durations, in ``promtool test rules``.

test_monitoring.py shows that real faults produce such series.
"""

import json
import re
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from pyconsul.model.server_health import WARNING_KINDS
from tests.support.paths import ROOT

RULES = ROOT / "packaging/monitoring/alerts.yml"
MINUTES = 65

Series = dict[str, float | str | None]
"""The values of each minute: a constant, promtool's notation, or None for no series."""

HEALTHY: Series = {
    "up": 1,
    "scrape_samples_scraped": 300,
    'consul_version{version="1.16.1"}': 1,
    "consul_server_isLeader": 1,
    "consul_server_health_reads_problem": 0,
    "consul_server_health_storage_problem": 0,
    "consul_autopilot_healthy": 1,
    "consul_autopilot_failure_tolerance": 1,
    "consul_raft_peers": 3,
    "consul_agent_sync_failing": 0,
    "consul_agent_crash_time": 0,
    "process_max_fds": 100,
}
"""A leader. The cases change or add series."""
NO_AGENT: Series = dict.fromkeys(HEALTHY)
EXPORTER: Series = NO_AGENT | {"up": 1, "scrape_samples_scraped": 40, "consul_up": 1, "consul_raft_peers": 3}
LOST: Series = {name: f"{value} stale" for name, value in HEALTHY.items()} | {"up": "1 0x65"}
NO_TOLERANCE: Series = {"consul_autopilot_failure_tolerance": 0}
WARNING = 'consul_server_capacity_warning{{kind="{}"}}'
COMMITS: Series = {"consul_raft_commitTime_count": "0+1x65"}

CASES: dict[str, tuple[list[Series], list[Series]]] = {
    "NoLeader": (
        [
            {"consul_server_isLeader": 0, "consul_server_health_reads_problem": 1},
            LOST,
            NO_AGENT | {"up": 0, "scrape_samples_scraped": 0},
            NO_AGENT | {"up": 1, "scrape_samples_scraped": 0},
        ],
        [{"consul_server_isLeader": 0}, EXPORTER],
    ),
    "NoFailureTolerance": ([NO_TOLERANCE], [NO_TOLERANCE | {"consul_raft_peers": 1}]),
    "SlowWrites": (
        [COMMITS | {"consul_raft_commitTime_sum": "0+600x65"}],
        [COMMITS | {"consul_raft_commitTime_sum": "0+400x65"}],
    ),
    "StateDiffers": (
        [{"consul_raft_verification_differing_servers": 1}],
        [{"consul_raft_verification_differing_servers": "0x55 1x10"}],
    ),
    "GrowthRefused": ([{WARNING.format("refusal"): 1}], [{WARNING.format("refusal"): 0}]),
    "CapacityLow": (
        [{WARNING.format(kind): 1} for kind in WARNING_KINDS if kind != "refusal"],
        [{WARNING.format(kind): 0 for kind in WARNING_KINDS}],
    ),
    "StateRepaired": ([{"consul_raft_verification_repairs": "0 1x65"}], [{"consul_raft_verification_repairs": 1}]),
    "ServerUnhealthy": ([{"consul_autopilot_healthy": 0}], [{"consul_autopilot_healthy": "1x60 0x5"}]),
    "ServerSick": (
        [{"consul_server_health_storage_problem": 1}, {"consul_server_health_reads_problem": 1}],
        [{"consul_server_health_storage_problem": "0x62 1x3"}],
    ),
    "LeaderFlapping": ([{"consul_raft_state_leader": "0+1x65"}], [{"consul_raft_state_leader": "0x55 3x10"}]),
    "AgentDown": ([LOST], [{"up": "1x62 0x3"}]),
    "AgentCrashed": (
        [{"consul_agent_crash_time": "0x10 660 stale"}],
        [{"consul_agent_crash_time": 1}, {"process_start_time_seconds": "1x10 660x55"}],
    ),
    "AgentCannotSync": (
        [{"consul_agent_sync_failing": 1}],
        [{"consul_agent_sync_failing": 1, "consul_server_isLeader": 0}],
    ),
    "OpenFilesNearLimit": ([{"process_open_fds": 81}], [{"process_open_fds": 80}]),
    "CertificateExpiring": (
        [{"consul_agent_tls_cert_expiry": 13 * 86400}],
        [{"consul_agent_tls_cert_expiry": 15 * 86400}],
    ),
    "BackupOverdue": (
        [{"consul_snapshot_age_seconds": 27 * 3600}],
        [{"consul_snapshot_age_seconds": 25 * 3600}, {"consul_snapshot_age_seconds": "99999x60 stale"}],
    ),
}
"""For each rule: the cases in which it fires, and those in which no rule does."""


def input_series(job: str, changes: Series) -> Iterator[dict[str, str]]:
    for selector, values in (HEALTHY | changes).items():
        metric, _, labels = selector.removesuffix("}").partition("{")
        if values is not None:
            notation = values if isinstance(values, str) else f"{values}+0x{MINUTES}"
            yield {"series": f'{metric}{{job="{job}",instance="a",{labels}}}', "values": notation}


def expectation(job: str, name: str, *, fires: bool) -> dict[str, Any]:
    which = f'alertname="Pyconsul{name}"' if fires else ""
    return {
        "expr": f'count(ALERTS{{job="{job}",alertstate="firing",{which}}})',
        "eval_time": f"{MINUTES}m",
        "exp_samples": [{"labels": "{}", "value": 1}] if fires else [],
    }


def test_each_rule_has_a_case_that_fires_and_one_that_does_not() -> None:
    with_cases = [f"Pyconsul{name}" for name, (firing, silent) in CASES.items() if firing and silent]
    assert sorted(with_cases) == sorted(re.findall(r"\balert: *(\S+)", RULES.read_text()))


@pytest.mark.gate
@pytest.mark.skipif(shutil.which("promtool") is None, reason="needs Debian's package prometheus")
def test_each_alert_rule_fires_on_its_faulty_series_and_none_on_harmless_series(tmp_path: Path) -> None:
    """Each case is a job of its own. A test group for each would take far longer."""
    series: list[dict[str, str]] = []
    checks = []
    for name, cases in CASES.items():
        for fires, group in zip((True, False), cases, strict=True):
            for number, changes in enumerate(group):
                job = f"consul-{name}-{'firing' if fires else 'silent'}-{number}"
                series += input_series(job, changes)
                checks.append(expectation(job, name, fires=fires))
    tests = [{"interval": "1m", "input_series": series, "promql_expr_test": checks}]
    file = tmp_path / "cases.yml"
    file.write_text(json.dumps({"rule_files": [str(RULES)], "tests": tests}))
    done = subprocess.run(["promtool", "test", "rules", file], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
