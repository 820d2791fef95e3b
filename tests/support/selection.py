"""A plugin for pytest: the default run leaves out the tests marked ``gate``.

A run that names a path or has ``-k`` includes those tests, unless they are also slow.
"""

import re
from pathlib import Path

import pytest

UNLESS_SLOW = "not slow and not soak"
"""What pyproject.toml selects."""
DEFAULT_RUN = f"{UNLESS_SLOW} and not gate"
WITHOUT_DEFAULT_TESTS = re.compile(rb"^pytestmark = [^#\n]*mark\.(slow|soak|gate)\b", re.MULTILINE)
MENTIONS_GATE = re.compile(rb"[^a-z]gate\b")
"""Matches the marker, and helpers that apply it, such as ``each_release_and_last_in_gate``."""


def pytest_configure(config: pytest.Config) -> None:
    names_no_tests = config.args_source is pytest.Config.ArgsSource.TESTPATHS and not config.option.keyword
    if names_no_tests and config.option.markexpr == UNLESS_SLOW:
        config.option.markexpr = DEFAULT_RUN


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Skips a file whose text shows that the run selects none of its tests, because each worker would import it.

    CI's stage ``collection`` imports all files, so a test that is skipped here by mistake fails ``completeness``.
    """
    if not collection_path.match("test_*.py"):
        return None
    if config.option.markexpr == DEFAULT_RUN and WITHOUT_DEFAULT_TESTS.search(collection_path.read_bytes()):
        return True
    if config.option.markexpr == "gate" and not MENTIONS_GATE.search(collection_path.read_bytes()):
        return True
    return None
