"""The table about expiry in tests/README.md names tests that exist."""

import re
from pathlib import Path

import pytest

from tests.support.paths import ROOT

PAGE = (ROOT / "tests/README.md").read_text().partition("## [Expiry]")[2]
ROWS = [
    line.strip("|").split("|") for table in re.findall(r"(?m)(?:^\|.*\n)+", PAGE) for line in table.splitlines()[2:]
]
SOURCES = [path for folder in ("tests", "compat") for path in (ROOT / folder).rglob("*.py")]
NAMED = re.compile(r"`([\w/]+\.py)::(\w+)`")


def names_in(source: str) -> set[str]:
    """Of tests, and of the cases that a test runs."""
    tests = re.findall(r"^(?:async )?def (test_\w+)\(", source, re.MULTILINE)
    return {*tests, *cases_in(source)}


def cases_in(source: str) -> set[str]:
    return set(re.findall(r"^@case\ndef (\w+)\(", source, re.MULTILINE))


@pytest.mark.parametrize("row", ROWS, ids=lambda row: row[0].strip())
def test_each_row_of_the_expiry_table_names_tests_that_exist(row: list[str]) -> None:
    named = NAMED.findall(row[-1])
    assert named
    for file, name in named:
        paths = [path for path in SOURCES if path.name == Path(file).name]
        assert any(name in names_in(path.read_text()) for path in paths if path.match(file)), f"{file}::{name}"


def test_every_process_test_of_expiry_is_listed_in_the_table_in_the_tests_readme() -> None:
    cases = cases_in((ROOT / "tests/process/agents/test_expiry.py").read_text())
    assert cases
    assert cases <= {name for _, name in NAMED.findall(PAGE)}
