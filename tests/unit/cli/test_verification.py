"""What ``operator raft verify`` and ``doctor`` say of the comparison of the servers' state."""

import json
import threading
from typing import Any

import pytest

from pyconsul.server.verification.repair import DIVERGED
from pyconsul_cli.agent_client import AgentClient
from pyconsul_cli.commands import operator_raft
from pyconsul_cli.progress import ProgressLine
from pyconsul_cli.verification import PATH, REMEDY
from tests.unit.cli.canned_agent import AtTerminal, CannedAgent, Run
from tests.unit.cli.canned_verification import DIFFERS, result

VERIFY = ("operator", "raft", "verify")
NO_ENDPOINT = b"Invalid URL path: not a recognized HTTP API endpoint"
DIFFERENCE = 'The state of b differs in the tables "keys", "sessions": it is out of service.'
UNVERIFIED = {"Status": "unverified", "Detail": "it does not reply"}


def test_raft_verify_prints_a_row_per_server_and_the_remedy_for_diverged_state(run: Run, agent: CannedAgent) -> None:
    agent.says(f"POST {PATH}", result(**DIFFERS))
    assert run(*VERIFY, environ=agent.environ)[1].splitlines() == [
        "Node  ID  Result   In Service  Differing Tables",
        "a     1   agrees   true        -",
        "b     2   differs  false       keys,sessions",
        "",
        DIFFERENCE,
        REMEDY,
    ]


@pytest.mark.parametrize(
    ("of_b", "code", "text"),
    [
        ({}, 0, "All servers have the same state at index 42."),
        (UNVERIFIED, 1, "The state of b was not compared: it does not reply."),
        (DIFFERS, 2, DIFFERENCE),
    ],
)
def test_verify_has_the_same_exit_code_in_both_formats(
    run: Run, agent: CannedAgent, of_b: dict[str, Any], code: int, text: str
) -> None:
    agent.says(f"POST {PATH}", result(**of_b))
    found, stdout, stderr = run(*VERIFY, environ=agent.environ)
    assert (found, stderr) == (code, "") and text in stdout
    found, stdout, _ = run(*VERIFY, "-format=json", environ=agent.environ)
    assert (found, json.loads(stdout)) == (code, result(**of_b))


@pytest.mark.parametrize(
    ("status", "body", "text"),
    [
        (404, NO_ENDPOINT, "this needs pyconsul"),
        (501, b"the servers of that datacenter do not have this: they are Consul's", "this needs pyconsul"),
        (500, f"No cluster leader: {DIVERGED}".encode(), "Ask one of those"),
        (403, b"Permission denied", "Permission denied"),
    ],
)
def test_raft_verify_exits_with_1_and_explains_an_http_error_response_on_stderr(
    run: Run, agent: CannedAgent, status: int, body: bytes, text: str
) -> None:
    agent.says(f"POST {PATH}", body, status)
    code, stdout, stderr = run(*VERIFY, environ=agent.environ)
    assert (code, stdout) == (1, "") and text in stderr


def test_a_long_verification_shows_progress_on_a_terminal(
    at_terminal: AtTerminal, agent: CannedAgent, monkeypatch: pytest.MonkeyPatch
) -> None:
    shown, show, request = threading.Event(), ProgressLine.__call__, AgentClient.request

    def show_and_tell(self: ProgressLine, text: str) -> None:
        show(self, text)
        shown.set()

    def slow_request(self: AgentClient, *arguments: Any) -> Any:
        assert self.timeout_s is None and shown.wait(30)
        return request(self, *arguments)

    monkeypatch.setattr(operator_raft, "PROGRESS_EVERY_SECONDS", 0.001)
    monkeypatch.setattr(ProgressLine, "__call__", show_and_tell)
    monkeypatch.setattr(AgentClient, "request", slow_request)
    agent.says(f"POST {PATH}", result())
    code, screen = at_terminal(*VERIFY, environ=agent.environ)
    assert code == 0 and "Comparing the servers' state" in screen


@pytest.mark.parametrize("command", [VERIFY, ("doctor",)])
def test_control_characters_in_server_responses_are_escaped(
    run: Run, closed: CannedAgent, command: tuple[str, ...]
) -> None:
    text = "x\n    pyconsul leave\x1b[2J"
    for method in ("GET", "POST"):
        closed.says(f"{method} {PATH}", result(Node=text, Status="differs", Tables=[text], Detail=text, Copies=[text]))
    stdout = run(*command, environ=closed.environ)[1]
    assert stdout.count(r"x\n    pyconsul leave\x1b[2J") == stdout.count("pyconsul leave") >= 5


def test_doctor_reports_diverged_state_without_starting_a_new_verification(run: Run, closed: CannedAgent) -> None:
    closed.says(f"GET {PATH}?stale", result(**DIFFERS, Copies=["/data/state-7.snap"]))
    code, stdout, _ = run("doctor", environ=closed.environ)
    assert code == 2 and stdout.startswith(f"1. {DIFFERENCE}\n   {REMEDY}\n")
    assert "b has saved its state for a repair" in stdout
    assert [each for each in closed.requests if PATH in each] == [f"GET {PATH}?stale="]


@pytest.mark.parametrize(
    ("status", "body", "note"),
    [
        (200, result(), ""),
        (200, {"Status": "none", "Index": 0, "Time": None, "Servers": []}, ""),
        (404, NO_ENDPOINT, ""),
        (403, b"Permission denied", "Note: Whether all servers have the same state could not be read"),
        (200, result(**UNVERIFIED), "Note: The state of b was not compared: it does not reply."),
        (200, result(Copies=["/d/s.snap"]), "Note: b was repaired. Its former state is on that host in /d/s.snap."),
        (200, result(Copies=["/d/disputed-7.snap"]), "Note: b has saved its state in a dispute."),
    ],
)
def test_doctor_exits_with_0_if_no_servers_state_has_diverged(
    run: Run, closed: CannedAgent, status: int, body: Any, note: str
) -> None:
    closed.says(f"GET {PATH}", body, status)
    code, stdout, _ = run("doctor", environ=closed.environ)
    assert code == 0 and stdout.startswith(note or "Checked")


@pytest.mark.parametrize("acls", [False, True])
def test_doctor_says_that_the_server_it_asks_is_out_of_service(run: Run, agent: CannedAgent, acls: bool) -> None:
    agent.otherwise = 500, f"No cluster leader: {DIVERGED}".encode()
    agent.says("GET /v1/status/ready", f"Out of service: {DIVERGED}.".encode(), 503)
    if not acls:
        agent.says(f"GET {PATH}", result(**DIFFERS))
    code, stdout, stderr = run("doctor", environ=agent.environ)
    assert (code, stderr) == (2, "")
    assert "is out of service, because its state differs" in stdout and "leader" not in stdout
    assert (DIFFERENCE in stdout) != acls
