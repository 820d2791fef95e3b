"""The table "What expires" in docs/guarantees.md and those of docs/design/regressions.md name tests that are there."""

import re
from pathlib import Path

import pytest

from tests.support.paths import ROOT

SECTION = (ROOT / "docs" / "guarantees.md").read_text().partition("## What expires\n")[2].partition("\n## ")[0]
ROWS = [line.strip("|").split("|") for line in SECTION.splitlines() if line.startswith("|")][2:]
REGRESSIONS = (ROOT / "docs" / "design" / "regressions.md").read_text()
ROWS += [line.strip("|").split("|") for line in re.findall(r"^\| (?!mistake |---).*", REGRESSIONS, re.MULTILINE)]
SOURCES = [path for folder in ("tests", "compat") for path in (ROOT / folder).rglob("*.py")]
NAMED = re.compile(r"`([\w/]+\.py)::(\w+)`")


def names_in(source: str) -> set[str]:
    """Of tests, and of the cases and deliberate bugs that a test runs."""
    tests = re.findall(r"^(?:async )?def (test_\w+)\(", source, re.MULTILINE)
    bugs = re.findall(r"^@bug\ndef (\w+)\(", source, re.MULTILINE)
    return {*tests, *bugs, *cases_in(source)}


def cases_in(source: str) -> set[str]:
    return set(re.findall(r"^@case\ndef (\w+)\(", source, re.MULTILINE))


@pytest.mark.parametrize("row", ROWS, ids=lambda row: row[0].strip())
def test_a_row_names_tests_that_are_there(row: list[str]) -> None:
    named = NAMED.findall(row[-1])
    assert named
    for file, name in named:
        paths = [path for path in SOURCES if path.name == Path(file).name]
        assert any(name in names_in(path.read_text()) for path in paths if path.match(file)), f"{file}::{name}"


def test_every_case_has_a_row() -> None:
    cases = cases_in((ROOT / "tests" / "process" / "test_expiry.py").read_text())
    assert cases
    assert cases <= {name for _, name in NAMED.findall(SECTION)}
