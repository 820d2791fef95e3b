"""docs/compatibility.md lists every endpoint and command that only pyconsul has, or only Consul 1.16.1."""

import re
from pathlib import Path

import pytest

from compat.replay.write_compatibility import PAGE
from pyconsul.api.routes import ROUTES
from pyconsul_cli.registry import COMMANDS

pytestmark = pytest.mark.slow


def listed(start: str, end: str) -> set[str]:
    """The names in backticks between two texts of the page."""
    return set(re.findall("`([^`]+)`", PAGE.read_text("utf-8").partition(start)[2].partition(end)[0]))


def topmost(names: set[str], separator: str) -> set[str]:
    """Omits the subcommands or subpaths of other names."""
    return {name for name in names if not any(name.startswith(other + separator) for other in names)}


def test_the_compatibility_page_lists_all_added_and_missing_endpoints(reference_source: Path) -> None:
    consuls = set(
        re.findall(r'registerEndpoint\("([^"]+?)/?"', (reference_source / "agent/http_register.go").read_text())
    )
    ours = {route.path.decode().rstrip("/") for route in ROUTES if route.path.startswith(b"/v1/")}
    assert listed("# Added endpoints", "\n#") == ours - consuls
    assert listed("These endpoints return 404:", "\n\n") == topmost(consuls - ours, "/")


def test_the_compatibility_page_lists_all_added_and_missing_commands(reference_source: Path) -> None:
    consuls = set(re.findall(r'entry\{"([^"]+)"', (reference_source / "command/registry.go").read_text()))
    ours = set(COMMANDS)
    our_groups = {name.rsplit(" ", words)[0] for name in ours for words in (1, 2)}
    assert listed("# Added commands", "\n#") == topmost(ours - consuls, " ")
    assert listed("These commands do not exist:", "\n\n") == topmost(consuls - ours - our_groups, " ")
