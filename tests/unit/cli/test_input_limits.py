"""Commands refuse a file or a standard input above their limit, before they send any request."""

import json
from base64 import b64encode
from pathlib import Path

import pytest

from pyconsul.config.checks import CHANGE_BYTES_MAX
from pyconsul_cli.inputs import TEXT_LIMIT, VALUE_LIMIT
from tests.unit.cli.canned_agent import CannedAgent, Run

ENDLESS = "/dev/zero"


@pytest.mark.parametrize(
    ("line", "size", "remedy"),
    [
        (f"kv put a @{ENDLESS}", "96 MiB", "split it"),
        (f"kv put -base64 a @{ENDLESS}", "96 MiB", "split it"),
        (f"kv import @{ENDLESS}", "8 MiB", "Give the output of kv export"),
        (f"config write {ENDLESS}", "8 MiB", "shorten it"),
        (f"acl policy create -name=a -rules=@{ENDLESS}", "8 MiB", "shorten it"),
        (f"intention create -file {ENDLESS}", "8 MiB", "shorten it"),
    ],
)
def test_an_endless_file_is_refused_with_its_name_and_a_remedy(
    run: Run, agent: CannedAgent, line: str, size: str, remedy: str
) -> None:
    code, _, said = run(*line.split(), environ=agent.environ)
    assert (code, agent.requests) == (1, []) and f"{ENDLESS} has more than {size}" in said and remedy in said


@pytest.mark.parametrize("line", ["kv put a -", "kv import -", "config write -", "exec -"])
def test_too_much_standard_input_is_refused(run: Run, agent: CannedAgent, line: str) -> None:
    agent.says("GET /v1/agent/self", {"Config": {}})
    code, _, said = run(*line.split(), stdin=bytes(VALUE_LIMIT.bytes_max + 1), environ=agent.environ)
    assert code == 1 and "standard input has more than" in said
    assert not [each for each in agent.requests if not each.startswith("GET")]


def test_the_limit_of_a_value_admits_the_base64_of_the_largest_value_that_servers_can_take() -> None:
    lines = CHANGE_BYTES_MAX // 48
    assert lines * len(b64encode(bytes(48)) + b"\r\n") < VALUE_LIMIT.bytes_max


def test_a_text_of_exactly_the_limit_is_read_whole(run: Run, environ: dict[str, str]) -> None:
    entry = b'{"Kind": "service-defaults", "Name": "web"}'.rjust(TEXT_LIMIT.bytes_max)
    assert run("config", "write", "-", stdin=entry, environ=environ)[0] == 0


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_an_export_may_be_larger_than_other_text(run: Run, environ: dict[str, str], encoding: str) -> None:
    export = json.dumps([{"flags": 0, "Key": "a", "value": "eA=="}], indent=2) + " " * TEXT_LIMIT.bytes_max
    assert run("kv", "import", "-", stdin=export.encode(encoding), environ=environ) == (0, "Imported: a\n", "")


def test_an_export_above_its_own_limit_is_refused(run: Run, agent: CannedAgent, tmp_path: Path) -> None:
    with (tmp_path / "all.json").open("wb") as file:
        file.write(b'[{"key": "a"},')
        file.truncate(1 << 36)
    code, _, said = run("kv", "import", f"@{tmp_path / 'all.json'}", environ=agent.environ)
    assert (code, agent.requests) == (1, []) and "all.json has more than 2,048 MiB" in said and "by folders" in said
