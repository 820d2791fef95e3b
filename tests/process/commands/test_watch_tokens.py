"""``pyconsul watch`` reads its token file again if the agent's response may be due to an outdated token."""

from pathlib import Path

import pytest

from pyconsul.client.http.client import Answer
from pyconsul_cli.agent_client import AgentClient
from tests.unit.cli.canned_agent import CannedAgent, Run

KEYS = b'[{"Key": "a", "Value": "%b"}]'


@pytest.mark.parametrize(
    ("old", "outdated"),
    [
        ("old", Answer(403, {}, b"ACL not found")),
        ("old", Answer(403, {}, b"Permission denied")),
        ("old", Answer(404, {"x-consul-results-filtered-by-acls": "true"}, b"")),
        ("", Answer(404, {"x-consul-default-acl-policy": "deny"}, b"")),
    ],
    ids=["unknown", "denied", "filtered", "anonymous"],
)
def test_a_watch_continues_with_the_new_token_of_its_file_and_its_handler_gets_only_real_changes(
    run: Run, agent: CannedAgent, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, old: str, outdated: Answer
) -> None:
    file, sent = tmp_path / "token", []
    file.write_text(old)
    first, second = (Answer(200, {"x-consul-index": "7"}, KEYS % value) for value in (b"MQ==", b"Mg=="))
    answers = iter([Answer(200, {}, b'""'), first, outdated, first, second])

    def request(client: AgentClient, method: str, path: str, query: list[tuple[str, str]]) -> Answer:
        sent.append((client.settings.token, "index" in dict(query)))
        if (answer := next(answers)) is outdated:
            file.write_text("new\n")
        return answer

    monkeypatch.setattr(AgentClient, "request", request)
    handler = f"tee -a {tmp_path}/got | grep -q MQ=="  # It fails at the second value, which ends the watch.
    result = run("watch", f"-token-file={file}", "-type=keyprefix", "-prefix=a", handler, environ=agent.environ)
    assert result == (1, "", "Error executing handler: exit status 1\n")
    assert sent[1:] == [(old, False), (old, True), ("new", False), ("new", True)]
    assert ["MQ==" in line for line in (tmp_path / "got").read_text().splitlines()] == [True, False]
