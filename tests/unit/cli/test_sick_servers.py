"""What ``doctor`` and ``operator autopilot state`` say of sick servers."""

from typing import Any

import pytest

from pyconsul.gossip.member import ALIVE, FAILED, LEFT
from pyconsul.model.server_health import BEHIND, DISK_FULL, DISK_STALLED, OUT_OF_SERVICE
from pyconsul_cli import capacity, critical_checks, sick_servers, verification
from pyconsul_cli.diagnostics import AgentProbe
from pyconsul_cli.sick_servers import NOT_CHECKED, PATH, READ_LOG, REMEDIES, missing
from tests.unit.cli.canned_agent import CannedAgent, Run
from tests.unit.cli.canned_verification import DIFFERS, result

pytestmark = pytest.mark.usefixtures("closed")

SINCE = "2030-01-01T00:00:00Z"


def server(*kinds: str, healthy: bool = False) -> dict[str, Any]:
    problems = [{"Kind": kind, "Reason": f"it is {kind}", "Since": SINCE} for kind in kinds]
    fields = {"Name": "b", "Healthy": healthy, "SerfStatus": "alive", "StableSince": SINCE}
    fields |= {"Address": "127.0.0.2:8300", "LastContact": "1s"}
    return fields | ({"Problems": problems} if kinds else {})


def doctor(run: Run, agent: CannedAgent, found: dict[str, Any]) -> tuple[int, str]:
    agent.says(f"GET {PATH}", {"Servers": [found]}, 200 if found["Healthy"] else 429)
    return run("doctor", environ=agent.environ)[:2]


@pytest.mark.parametrize("kind", [DISK_FULL, DISK_STALLED, BEHIND, OUT_OF_SERVICE, "of-a-later-version"])
def test_doctor_reports_an_unhealthy_server_with_cause_start_time_and_remedy(
    run: Run, agent: CannedAgent, kind: str
) -> None:
    code, stdout = doctor(run, agent, server(kind))
    assert code == 2
    remedy = REMEDIES.get(kind, READ_LOG)
    assert stdout.startswith(f"1. The server b is sick since {SINCE}: it is {kind}.\n   {remedy}\n")


@pytest.mark.storage
def test_doctor_reports_a_stalled_disk_without_a_second_finding_for_the_servers_lag(
    run: Run, agent: CannedAgent
) -> None:
    stdout = doctor(run, agent, server(DISK_STALLED, BEHIND))[1]
    assert DISK_STALLED in stdout and "2. " not in stdout


@pytest.mark.parametrize("is_checked", [True, False])
def test_doctor_waits_until_a_new_leader_has_checked_the_servers(
    run: Run, agent: CannedAgent, monkeypatch: pytest.MonkeyPatch, is_checked: bool
) -> None:
    def pause(seconds: float) -> None:
        if seconds and is_checked:
            agent.says(f"GET {PATH}", {"Servers": [server(DISK_FULL)]}, 429)

    monkeypatch.setattr(sick_servers.time, "sleep", pause)
    agent.says(f"GET {PATH}", {"Servers": None}, 429)
    code, stdout, _ = run("doctor", environ=agent.environ)
    assert (code, "b is sick" in stdout, NOT_CHECKED in stdout) == (2 * is_checked, is_checked, not is_checked)


def test_doctor_reports_a_server_with_diverged_state_only_once(run: Run, agent: CannedAgent) -> None:
    agent.says(f"GET {verification.PATH}", result(**DIFFERS))
    stdout = doctor(run, agent, server(OUT_OF_SERVICE))[1]
    assert stdout.startswith("1. The state of b differs") and "2. " not in stdout


@pytest.mark.parametrize("healthy", [False, True])
def test_doctor_has_at_most_a_note_for_a_server_without_problems(run: Run, agent: CannedAgent, healthy: bool) -> None:
    code, stdout = doctor(run, agent, server(healthy=healthy))
    assert code == 0 and ("Note: Autopilot counts b as unhealthy" in stdout) != healthy


@pytest.mark.parametrize(("year", "saved", "notes"), [(2020, True, 1), (2200, True, 0), (2200, False, 1)])
def test_doctor_has_a_note_if_backups_have_stopped_or_never_worked(
    run: Run, agent: CannedAgent, year: int, saved: bool, notes: int
) -> None:
    agent.says(f"GET {PATH}", {"Servers": [], "LastBackup": {"Time": f"{year}-01-01T00:00:00Z", "Saved": saved}})
    code, stdout, _ = run("doctor", environ=agent.environ)
    assert (code, stdout.count("Note: The snapshot agent has saved no backup since")) == (0, notes)


@pytest.mark.parametrize(
    ("top", "note"),
    [
        (
            {
                "Tables": [{"Name": "keys", "Rows": 2, "Bytes": 9}],
                "Prefixes": [{"Name": "a\nb/", "Rows": 1, "Bytes": 5}],
            },
            'the largest prefix is "a\\nb/" (rows: 1, size: 5B).',
        ),
        ({"Tables": [{"Name": "sessions", "Rows": 2, "Bytes": 9}], "Prefixes": []}, "size: 9B). See pyconsul top."),
        ({"Tables": [], "Servers": [{"Error": "no reply"}]}, "could not be read: no reply"),
    ],
)
def test_doctor_fails_for_a_capacity_warning_and_names_the_largest_data(
    run: Run, agent: CannedAgent, top: dict[str, Any], note: str
) -> None:
    agent.says(f"GET {capacity.TOP}", top)
    code, stdout = doctor(run, agent, server(healthy=True) | {"Warnings": [{"Kind": "disk", "Reason": "it is short"}]})
    assert code == 2 and stdout.startswith("1. The server b warns that it is short.\n   Delete data") and note in stdout


def test_doctor_has_a_note_but_no_finding_for_a_copy_from_before_a_recovery(run: Run, agent: CannedAgent) -> None:
    code, stdout = doctor(run, agent, server(healthy=True) | {"LeftOutCopies": "a copy is kept"})
    assert code == 0 and "Note: At the server b, a copy is kept. That data may have writes" in stdout


def test_doctor_advises_a_backup_before_any_restart_if_a_data_directory_may_be_gone(
    run: Run, agent: CannedAgent
) -> None:
    code, stdout = doctor(run, agent, server(healthy=True) | {"Warnings": [{"Kind": "data-dir", "Reason": "it is so"}]})
    assert code == 2 and "Restart no server yet" in stdout and "snapshot save -stale" in " ".join(stdout.split())
    assert "largest" not in stdout


def test_doctor_has_a_note_if_acls_deny_reading_the_health_of_the_servers(run: Run, agent: CannedAgent) -> None:
    agent.says(f"GET {PATH}", b"Permission denied", 403)
    assert "Note: Whether all servers are healthy could not be read" in run("doctor", environ=agent.environ)[1]


@pytest.mark.parametrize("change", [{"LastContact": "1m2s"}, {"SerfStatus": "failed"}])
def test_doctor_exits_with_2_if_a_server_has_not_responded_to_the_leader(
    run: Run, agent: CannedAgent, change: dict[str, str]
) -> None:
    code, stdout = doctor(run, agent, server() | change)
    assert code == 2 and stdout.startswith("1. The server b at 127.0.0.2:8300 has not responded to the leader")


def member(status: int, role: str = "consul", expect: str = "3") -> dict[str, Any]:
    return {"Name": "b", "Addr": "127.0.0.2", "Status": status, "Tags": {"role": role, "expect": expect}}


@pytest.mark.parametrize(
    ("expect", "alive", "left", "said"),
    [
        ("", 2, 1, "b has left"),
        ("", 4, 1, "b has left"),
        ("", 3, 2, "b, b has left"),
        ("3", 4, 1, "b has left"),
        ("2", 2, 1, "b has left"),
        ("", 2, 0, "has two servers"),
        ("3", 2, 0, "has two servers"),
        ("2", 2, 0, ""),
        ("3", 5, 1, ""),
        ("", 3, 0, ""),
        ("", 1, 0, ""),
    ],
)
def test_a_lost_server_is_a_finding_whatever_bootstrap_expect_is(expect: str, alive: int, left: int, said: str) -> None:
    members = [member(status, expect=expect) for status in [ALIVE] * alive + [LEFT] * left]
    found = missing(members, has_leader=True, peers=alive)
    assert [said in finding.what for finding in found] == [True] * bool(said)
    assert not list(missing(members, has_leader=True, sees_all=False))


def test_doctor_reports_a_failed_server_once(run: Run, agent: CannedAgent) -> None:
    agent.says("GET /v1/agent/members", [member(FAILED)])
    code, stdout = doctor(run, agent, server() | {"SerfStatus": "failed"})
    assert code == 2 and stdout.startswith("1. The server b has failed.") and "\n2. " not in stdout


def test_a_server_that_has_left_is_a_finding_until_it_is_replaced() -> None:
    members = [member(ALIVE), member(ALIVE), member(LEFT), member(ALIVE, "node")]
    (finding,) = missing(members, has_leader=True)
    assert finding.what.endswith("the cluster has 2 of its 3 servers.")
    assert not list(missing([*members, member(ALIVE)], has_leader=True))


def test_doctor_does_not_advise_starting_a_replaced_server_when_another_fails() -> None:
    members = [member(ALIVE), member(ALIVE), member(LEFT) | {"Name": "replaced"}]
    (finding,) = missing([*members, member(FAILED)], has_leader=True)
    assert finding.what == "The server b has failed."
    (finding,) = missing([*members, member(LEFT)], has_leader=True)
    assert "servers replaced, b has left" in finding.what and "that has not been replaced" in finding.remedy


def test_doctor_without_a_leader_suggests_only_commands_that_work_without_a_leader(
    run: Run, agent: CannedAgent, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("pyconsul_cli.cluster_facts.probe_agent", lambda *_: AgentProbe("a", "", None, {}, {}))
    agent.says("GET /v1/status/leaderless", {"Cause": "1 of 2 servers is alive.", "Remedy": "", "Command": ""})
    agent.says("GET /v1/agent/members", [member(LEFT), member(ALIVE) | {"Name": "a", "Addr": "127.0.0.1"}])
    agent.says(f"GET {critical_checks.PATH}", [{"Node": "b", "CheckID": "serfHealth", "ServiceName": ""}])
    stdout = run("doctor", environ=agent.environ)[1]
    assert "See pyconsul health -stale." in stdout and "force-leave" not in stdout


def test_failed_nodes_and_services_are_notes_of_doctor_and_maintenance_is_not(run: Run, agent: CannedAgent) -> None:
    checks = [("b", "serfHealth", ""), ("c", "_node_maintenance", ""), ("d", "_service_maintenance:db", "db")]
    checks += [("d", "http", f"web{number:02}") for number in range(12)]
    agent.says("GET /v1/agent/members", [member(FAILED, "node")])
    agent.says(
        f"GET {critical_checks.PATH}",
        [dict(zip(("Node", "CheckID", "ServiceName"), each, strict=True)) for each in checks],
    )
    code, stdout, _ = run("doctor", environ=agent.environ)
    assert code == 0 and "on them: b." in stdout and "check: web00, " in stdout and "web09 and 2 more." in stdout
    assert critical_checks.HIDDEN not in stdout


def test_doctor_says_that_acls_hide_agents_and_checks(run: Run, agent: CannedAgent) -> None:
    agent.more_headers["X-Consul-Results-Filtered-By-ACLs"] = "true"
    stdout = run("doctor", environ=agent.environ)[1]
    assert critical_checks.HIDDEN in stdout and "lacks node:read" in stdout and "No problems found." not in stdout
    agent.says(f"GET {critical_checks.PATH}", b"Permission denied", 403)
    assert "Whether nodes and services are healthy could not be read" in run("doctor", environ=agent.environ)[1]


def test_autopilot_state_has_a_line_for_each_problem(run: Run, agent: CannedAgent) -> None:
    agent.says("GET /v1/operator/autopilot/state", {"Servers": {"1": server(healthy=True), "2": server(DISK_FULL)}})
    stdout = run("operator", "autopilot", "state", environ=agent.environ)[1]
    assert [line for line in stdout.splitlines() if "Problem" in line] == [
        f"      Problem:         it is disk-full (since {SINCE})"
    ]
