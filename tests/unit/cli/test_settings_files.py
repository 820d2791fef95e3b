"""The rules of docs/reference/settings-files.md hold."""

import difflib
import re
from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

import pyconsul
from pyconsul.errors import ConfigError
from pyconsul_cli.commands import kv_run
from pyconsul_cli.keys import line_diff
from pyconsul_cli.keys.formats import parser_for
from tests.support.paths import ROOT

PAGE = (ROOT / "docs/reference/settings-files.md").read_text()
ROWS = re.findall(r"(?m)^\| `(a\.\w+)` \| (.*) \| (.*) \| (.*) \|$", PAGE)
parse_dotenv = parser_for(".env")


def pairs(cell):
    return dict(each.split("=", 1) for each in re.findall("`(.*?)`", cell))


@pytest.mark.parametrize(("name", "lines", "keys", "variables"), ROWS, ids=[row[1] for row in ROWS])
def test_a_file_gives_the_keys_and_variables_of_the_manuals_table(
    run, environ, tmp_path, monkeypatch, name, lines, keys, variables
):
    (tmp_path / name).write_text("\n".join(re.findall("`(.*?)`", lines)))
    code, _, stderr = run("kv", "sync", "-yes", "app", str(tmp_path / name), environ=environ)
    assert (code, f"{name}: line 1: " in stderr) == ((1, True) if keys == "refused" else (0, False))
    with pyconsul.Client(environ["CONSUL_HTTP_ADDR"]) as client:
        assert {each.key.removeprefix("app/"): each.text for each in client.kv.list()} == pairs(keys)
    passed = {}
    monkeypatch.setattr(kv_run, "_execute", lambda _, variables: passed.update(variables) or 0)
    assert run("kv", "run", "-allow-empty", "-prefix=app", "true", environ=environ)[0] == 0
    got = {name: value for name, value in passed.items() if name.isupper() and name not in ("PATH", *environ)}
    assert got == pairs(keys if variables == "the same" else variables)


@given(st.text("'\"\\${}:-AB #=\n", max_size=30))
def test_any_dotenv_text_is_parsed_or_refused_with_a_config_error(text):
    with suppress(ConfigError):
        assert all(isinstance(value, str) for value in parse_dotenv(f"A=1\nB={text}").values())


LINES = st.lists(st.sampled_from("abcd"), max_size=20)


@given(LINES, LINES)
def test_the_diff_of_small_values_is_that_of_difflib(old, new):
    assert list(line_diff.unified_diff(old, new)) == list(difflib.unified_diff(old, new, lineterm=""))[2:]


def test_beyond_its_limit_the_diff_shows_the_rest_as_replaced(monkeypatch):
    monkeypatch.setattr(line_diff, "STEPS_MAX", 7)
    assert list(line_diff.unified_diff([*"a1b2"], [*"a3b4"]))[1:] == [" a", "-1", "-b", "-2", "+3", "+b", "+4"]


@pytest.mark.parametrize(("name", "size"), [("a.json", 16 << 20), ("a.bin", 64 << 20)])
def test_a_file_above_the_limit_is_refused(run, environ, tmp_path, name, size):
    with (tmp_path / name).open("wb") as file:
        file.truncate(size + 1)
    stderr = run("kv", "sync", "-yes", "app", str(tmp_path / name), environ=environ)[2]
    assert f"more than {size >> 20} MiB" in stderr
