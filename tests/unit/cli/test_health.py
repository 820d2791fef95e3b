"""``pyconsul health``."""

import json
from datetime import UTC, datetime
from typing import Any

import pytest

from pyconsul_cli.health_summary import NO_SUMMARY
from pyconsul_cli.hints import LEFT_OUT, NO_TOKEN
from tests.unit.cli.canned_agent import AtTerminal, CannedAgent, Run, one_line

ANY = "GET /v1/health/state/any"
SUMMARY = "GET /v1/internal/ui/health-summary"


def check(node: str, status: str, service: str = "", **more: str) -> dict[str, Any]:
    fields = {"Node": node, "CheckID": f"c{service}", "Name": "alive", "Status": status, "Notes": "", "Output": ""}
    return {**fields, "ServiceName": service, "ServiceID": service, **more}


PLANNED = check("n1", "critical", "db", CheckID="_service_maintenance:db", Name="Maintenance", Notes="new disk")
CHECKS = [
    PLANNED,
    check("n1", "warning", "api", Output="slow"),
    check("n2", "critical", "web", ServiceID="web-4", Output="HTTP 500\r\n\tat \x1b[2Jmain\n"),
    check("n3", "critical", Output="x" * 4096),
]


def test_the_worst_statuses_are_listed_first(run: Run, agent: CannedAgent) -> None:
    agent.says(ANY, CHECKS)
    code, stdout, stderr = run("health", environ=agent.environ)
    assert (code, stderr) == (2, "")
    assert stdout.splitlines() == [
        "Status       Service      Node  Check        Output",
        f"critical     -            n3    alive        {'x' * 160}…",
        "critical     web (web-4)  n2    alive        HTTP 500 at \\x1b[2Jmain",
        "warning      api          n1    alive        slow",
        "maintenance  db           n1    Maintenance  new disk",
    ]
    detailed = run("health", "-detailed", "-status=critical", environ=agent.environ)[1]
    assert detailed.splitlines()[1:] == [
        f"    {'x' * 4096}",
        "critical: alive, of web (web-4) on n2",
        "    HTTP 500",
        "            at \\x1b[2Jmain",
    ]
    listed = json.loads(run("health", "-format=json", "-datacenter=dc2", environ=agent.environ)[1])
    assert listed == [{**each, "Maintenance": each is PLANNED} for each in reversed(CHECKS)]
    assert agent.requests[-3].startswith(ANY) and all("dc=dc2" in each for each in agent.requests[-3:])


@pytest.mark.parametrize(
    ("checks", "flags", "code", "last"),
    [
        ([], "", 0, "No check fails."),
        ([], "-format=json", 0, "[]"),
        (CHECKS[:1], "", 0, "new disk"),
        (CHECKS[:2], "", 2, "new disk"),
        (CHECKS[:2], "-status=critical", 0, "No check has the status critical."),
        ([], "-status=passing", 1, "Use one of critical, warning, maintenance"),
        ([], "-service=wbe", 1, "No instance of wbe is found."),
        ([], "-node=n9", 1, "No node n9 is found."),
        ([], "-node=unchecked", 0, "No check fails."),
    ],
)
def test_the_exit_code_follows_the_health_status(
    run: Run, agent: CannedAgent, checks: list[Any], flags: str, code: int, last: str
) -> None:
    agent.otherwise = 200, b"null"
    agent.says(ANY, checks)
    agent.says("GET /v1/catalog/nodes", [{"Node": "n1"}])
    agent.says("GET /v1/catalog/node/unchecked", {"Node": {}})
    got, stdout, stderr = run("health", *flags.split(), environ=agent.environ)
    assert got == code and (stdout + stderr).endswith(f"{last}\n")


def test_a_check_with_an_unknown_status_is_listed_as_a_warning(run: Run, agent: CannedAgent) -> None:
    agent.says(ANY, [check("n1", "degraded", "api", Output="slow")])
    code, stdout, _ = run("health", "-status=warning", environ=agent.environ)
    assert (code, stdout.splitlines()[1:]) == (2, ["warning  api      n1    alive  slow"])
    assert run("health", "-status=critical", environ=agent.environ)[:2] == (0, "No check has the status critical.\n")


def test_health_of_a_service_includes_the_failing_checks_of_its_node(run: Run, agent: CannedAgent) -> None:
    down = check("n1", "critical", Output="Agent not live")
    on_n1 = {"Node": {"Node": "n1"}, "Checks": [down, check("n1", "passing", "web")]}
    agent.says("GET /v1/health/service/web", [on_n1, on_n1, {"Node": {"Node": "n2"}, "Checks": []}])
    code, stdout, _ = run("health", "-service=web", environ=agent.environ)
    assert (code, stdout.splitlines()[1:]) == (2, ["critical  -        n1    alive  Agent not live"])
    assert run("health", "-service=web", "-node=N2", environ=agent.environ) == (0, "No check fails.\n", "")


@pytest.mark.access_control
def test_health_warns_if_acls_hide_some_results_and_fails_if_they_hide_all_nodes(
    run: Run, at_terminal: AtTerminal, agent: CannedAgent
) -> None:
    agent.otherwise = 200, b"[]"
    agent.says(SUMMARY, {"RecordsTimes": True, "Services": [], "Checks": []})
    agent.more_headers = {"X-Consul-Default-Acl-Policy": "deny"}
    assert run("health", environ=agent.environ) == (1, "", f"Error! No node is found. {NO_TOKEN}\n")
    agent.says("GET /v1/catalog/nodes", [{"Node": "n1"}])
    agent.more_headers["X-Consul-Results-Filtered-By-ACLs"] = "true"
    said = "No check that the token may see fails.\n"
    assert run("health", "-token=a", environ=agent.environ) == (0, said, f"{LEFT_OUT}\n")
    assert at_terminal("health", "-token=a", environ=agent.environ) == (0, f"{said}{LEFT_OUT}\n")


@pytest.mark.parametrize(
    ("flags", "code", "is_own", "others"),
    [
        ("", 0, True, "n1, n2,"),
        ("-service=web", 1, True, "n1, n2,"),
        ("-node=N2", 1, False, "n2,"),
        ("-datacenter=dc2", 0, False, ""),
    ],
)
def test_agents_that_cannot_sync_are_named_on_stderr(
    run: Run, agent: CannedAgent, flags: str, code: int, is_own: bool, others: str
) -> None:
    agent.otherwise = 200, b"null"
    agent.says(SUMMARY, {})
    agent.says("GET /v1/catalog/nodes", [{"Node": "n1"}])
    agent.says("GET /v1/agent/services", {"web": {"Datacenter": "dc1"}})
    agent.more_headers = {"X-Pyconsul-Warnings": '["no room for web"]'}
    refused = {"dc": "dc1", "sync_refused": "1"}
    members = [("n2", 1, refused), ("n1", 1, refused), ("left", 3, refused), ("fine", 1, {"dc": "dc1"})]
    agent.says("GET /v1/agent/members", [dict(zip(("Name", "Status", "Tags"), each, strict=True)) for each in members])
    got, stdout, stderr = run("health", *flags.split(), environ=agent.environ)
    assert (got, stdout) == (code, "" if code else "No check fails.\n")
    assert ("Warning: no room for web\n" in stderr) == is_own
    assert f"refuse changes from {others} so" in stderr if others else stderr == ""


def test_in_a_pipe_the_summary_goes_to_stderr(run: Run, at_terminal: AtTerminal, agent: CannedAgent) -> None:
    down = {"Name": "api", "Instances": 1, "Passing": 0, "Critical": 0, "Warning": 1, "Maintenance": 0, "Since": None}
    agent.says(ANY, CHECKS[1:2])
    agent.says(SUMMARY, {"RecordsTimes": True, "Services": [down], "Checks": []})
    table = "Status   Service  Node  Check  Output\nwarning  api      n1    alive  slow\n"
    summary = "api has no passing instance (1 warning)\n"
    assert run("health", environ=agent.environ) == (2, table, summary)
    assert at_terminal("health", environ=agent.environ) == (2, f"{summary}\n{table}1 warning\n")


def test_health_summary_lists_services_that_are_down_or_degraded_and_flapping_checks(
    run: Run, agent: CannedAgent
) -> None:
    at = datetime(2020, 3, 1, 14, 2).astimezone(UTC).strftime("%Y-%m-%dT%H:%M:%S.5Z")
    down = {"Instances": 2, "Passing": 0, "Critical": 1, "Warning": 1, "Maintenance": 0, "Since": None}
    degraded = [down | {"Name": f"s{number}", "Instances": 3, "Passing": 1} for number in range(12)]
    services = [down | {"Name": "postgres", "Since": at}, down | {"Name": "old\u202e"}, *degraded]
    flapping = check("n1", "passing", "api") | {"Since": at, "Flapping": {"Changes": 4, "Since": at}}
    checks = [flapping, CHECKS[2] | {"Since": at, "Flapping": None}]
    agent.says(ANY, CHECKS)
    agent.says(SUMMARY, {"RecordsTimes": True, "Services": services, "Checks": checks})
    lines = run("health", environ=agent.environ)[2].splitlines()
    assert lines[:3] + lines[12:] == [
        "postgres has no passing instance since 2020-03-01 14:02 (1 critical, 1 warning)",
        "old\\u202e has no passing instance (1 critical, 1 warning)",
        "s0 is degraded: 1 of 3 instances passing (1 critical, 1 warning)",
        "2 more services are degraded; -detailed lists them",
        "api on n1 is flapping: alive changed 4 times since 2020-03-01 14:02, and is passing now",
    ]
    _, detailed, summary = run("health", "-detailed", environ=agent.environ)
    assert "s11 is degraded" in summary and "on n2 since 2020-03-01 14:02\n" in detailed
    listed = json.loads(run("health", "-format=json", environ=agent.environ)[1])
    assert [each.get("Since") for each in listed] == [None, at, None, None]


@pytest.mark.parametrize(("status", "said"), [(404, NO_SUMMARY), (501, NO_SUMMARY), (403, "cannot be read")])
def test_health_still_lists_the_checks_if_the_summary_endpoint_is_unavailable(
    at_terminal: AtTerminal, agent: CannedAgent, status: int, said: str
) -> None:
    agent.says(ANY, CHECKS)
    agent.says(SUMMARY, b"", status)
    code, shown = at_terminal("health", environ=agent.environ)
    assert code == 2 and "new disk" in shown and said in one_line(shown)
