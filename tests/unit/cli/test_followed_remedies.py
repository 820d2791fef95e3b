"""Commands that hints and errors print are run as printed: the problem is gone, and the other data is still there."""

import base64
import json
import re
import shlex
from collections.abc import Iterator
from pathlib import Path

import pytest

from pyconsul.testing.config import agent_config
from pyconsul.testing.local_backend import LocalBackend
from pyconsul_cli.hints import TWO_TOKENS
from tests.kit.memory_thread import running_local_server
from tests.unit.cli.canned_agent import AtTerminal, Run, one_line

KEYS = "app/a:1\napp/b:2\napple:3\n"
SHOW = "kv get -recurse"


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("my keys.json").write_text('[{"key": "apple", "value": "NA=="}]')
    Path("rules.hcl").write_text('key "a" { policy = "read" }')
    Path("entry.hcl").write_text('Kind = "service-defaults"\nName = "web"\nMode = "direct"')


@pytest.fixture
def with_acls() -> Iterator[dict[str, str]]:
    settings = agent_config(acl={"enabled": True, "default_policy": "deny"})
    with running_local_server(settings, lambda: LocalBackend(management_secret="m")) as address:
        yield {"CONSUL_HTTP_ADDR": address, "CONSUL_HTTP_TOKEN": "m"}


@pytest.mark.parametrize(
    ("before", "mistake", "check", "expected"),
    [
        ("", "kv get app", "", "app/a:1\napp/b:2\n"),
        ("", "kv get app/ -recurse", "", "app/a:1\napp/b:2\n"),
        ("", "kv delete app", SHOW, "apple:3\n"),
        ("", "kv history app", "", "(?s).*app/b.*app/a.*"),
        ("", "kv history appl", "", "(?s).*apple.*"),
        ("kv put app/a 9", "kv history -forget -yes app", "kv history -recurse", "(?s)(?!.*app/a).*apple.*"),
        ("", "kv get -at=1000h apple", "", "(?s).*apple.*|.*created.*"),
        ("kv delete -recurse app/", "kv undo -yes app", SHOW, KEYS),
        ("kv delete -recurse app", "kv undo -yes app/", SHOW, KEYS),
        ("", "kv import -prefix=copy 'my keys.json'", SHOW, KEYS + "copy/apple:4\n"),
        ("", "services register web", "catalog services", "(?s).*web\n"),
        ("services register -name=web", "services deregister web", "catalog services", "(consul\n)?"),
        ("services register -name=web", "health web", "", "No check fails.\n"),
        ("", "acl policy create -name=p -rules=rules.hcl", "acl policy read -name=p", '(?s).*key "a".*'),
    ],
)
def test_command_suggested_after_a_mistaken_kv_command_has_the_intended_effect(
    run: Run, at_terminal: AtTerminal, with_acls: dict[str, str], before: str, mistake: str, check: str, expected: str
) -> None:
    """``expected``: a pattern for the output of ``check``, or else of the hint's command."""
    for line in filter(None, ("kv put app/a 1", "kv put app/b 2", "kv put apple 3", before)):
        assert run(*line.split(), environ=with_acls)[0] == 0
    shown = at_terminal(*shlex.split(mistake), environ=with_acls)[1]
    [printed] = re.findall(r"(?m)^    pyconsul (.+)", shown)
    code, output, errors = run(*shlex.split(printed), stdin=b"y\n", environ=with_acls)
    assert code == 0, errors
    assert re.fullmatch(expected, run(*check.split(), environ=with_acls)[1] if check else output)
    assert check == SHOW or run(*SHOW.split(), "apple", environ=with_acls)[1] == "apple:3\n"


def test_command_suggested_for_a_binary_value_yields_its_exact_bytes(
    run: Run, at_terminal: AtTerminal, environ: dict[str, str]
) -> None:
    run("kv", "put", "a", "-", stdin=b"\0\xff", environ=environ)
    [(line, rest)] = re.findall(r"pyconsul (.+) \| (.+)", at_terminal("kv", "get", "a", environ=environ)[1])
    assert (rest, base64.b64decode(run(*line.split(), environ=environ)[1])) == ("base64 -d > FILE", b"\0\xff")


def test_validate_of_a_config_entry_suggests_a_working_config_write_command(
    run: Run, at_terminal: AtTerminal, environ: dict[str, str]
) -> None:
    [line] = re.findall(r"pyconsul (config .+)", one_line(at_terminal("validate", "entry.hcl")[1]))
    assert run(*line.replace("FILE", "entry.hcl").split(), environ=environ)[0] == 0
    assert run("config", "list", "-kind=service-defaults", environ=environ)[1] == "web\n"


def test_command_suggested_for_an_invalid_gossip_key_generates_a_valid_key(run: Run, at_terminal: AtTerminal) -> None:
    def validate(key: str) -> tuple[int, str]:
        Path("a.json").write_text(json.dumps({"data_dir": "data", "bind_addr": "127.0.0.1", "encrypt": key}))
        return at_terminal("validate", "a.json")

    [line] = re.findall(r"pyconsul (.+)", one_line(validate("secret")[1]))
    assert validate(run(line)[1].strip())[0] == 0


def test_token_file_with_several_lines_gets_a_hint_that_says_so(
    at_terminal: AtTerminal, with_acls: dict[str, str]
) -> None:
    Path("token").write_text("AccessorID: a\nSecretID: m\n")
    shown = at_terminal("kv", "put", "-token-file=token", "a", environ=with_acls)[1]
    assert "The token in -token-file has several lines" in one_line(shown)


@pytest.mark.parametrize(("stray", "named"), [("\x1a", "U+001A"), ("\ufeff", "U+FEFF")])
def test_token_file_with_an_invisible_character_is_refused_with_the_file_and_the_character(
    at_terminal: AtTerminal, with_acls: dict[str, str], stray: str, named: str
) -> None:
    Path("token").write_text(f"m\n{stray}", "utf-8")
    shown = one_line(at_terminal("kv", "put", "-token-file=token", "a", environ=with_acls)[1])
    assert "token file token : remove the invisible character" in shown and named in shown


def test_migrate_names_the_flag_for_the_remote_token(at_terminal: AtTerminal, with_acls: dict[str, str]) -> None:
    shown = at_terminal("migrate", f"-from=http://{with_acls['CONSUL_HTTP_ADDR']}", "-print-config")[1]
    assert one_line(shown).endswith(TWO_TOKENS)
