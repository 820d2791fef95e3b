"""A plugin for pytest: the default run leaves out the tests marked ``gate``.

A run that names a path or has ``-k`` includes those tests, unless they are also slow.
"""

from __future__ import annotations

import re
from pathlib import Path

import pytest

UNLESS_SLOW = "not slow and not soak"
"""What pyproject.toml selects."""
DEFAULT_RUN = f"{UNLESS_SLOW} and not gate"
WITHOUT_DEFAULT_TESTS = re.compile(rb"^pytestmark = [^#\n]*mark\.(slow|soak|gate)\b", re.MULTILINE)


def pytest_configure(config: pytest.Config) -> None:
    names_no_tests = config.args_source is pytest.Config.ArgsSource.TESTPATHS and not config.option.keyword
    if names_no_tests and config.option.markexpr == UNLESS_SLOW:
        config.option.markexpr = DEFAULT_RUN


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Each worker would import these files only to deselect their tests. CI's stage ``completeness`` imports all."""
    is_candidate = config.option.markexpr == DEFAULT_RUN and collection_path.match("test_*.py")
    return True if is_candidate and WITHOUT_DEFAULT_TESTS.search(collection_path.read_bytes()) else None
