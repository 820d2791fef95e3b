"""The tutorials and how-to pages work as printed: each command and example prints what its page shows."""

from __future__ import annotations

import re
import shutil
from importlib.metadata import entry_points
from pathlib import Path

import pytest

from pyconsul.testing import isolation
from pyconsul.testing.processes import AddressBlock
from tests.support.paths import ROOT
from tests.support.reader import Reader, has_examples
from tests.support.shown_output import is_shown

DOCS = ROOT / "docs"
CLUSTER_UP = DOCS / "tutorial/cluster-up.md"
PAGES = [
    page
    for folder in ("tutorial", "how-to")
    for page in sorted((DOCS / folder).glob("*.md"))
    if has_examples(page.read_text(encoding="utf-8")) and page != CLUSTER_UP
]


@pytest.fixture(autouse=True)
def empty_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    isolation.replace(monkeypatch, {})
    # A page may run pytest. Its reader has no other plugins, which load slowly, and of which pytest-asyncio warns.
    others = [plugin.name for plugin in entry_points(group="pytest11") if plugin.name != "pyconsul"]
    monkeypatch.setenv("PYTEST_ADDOPTS", " ".join(f"-p no:{name}" for name in others))


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.stem)
def test_the_examples_of_a_page_print_what_it_shows(page: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The page must start its own agent, which gets addresses other than 127.0.0.x, whose ports may be in use."""
    text = page.read_text(encoding="utf-8")
    if shutil.which("curl") is None and re.search(r"(?m)^\$ .*\bcurl ", text):
        pytest.skip("curl is not on this machine")
    with AddressBlock() as block:
        address = block.address(1)
        monkeypatch.setenv("CONSUL_HTTP_ADDR", f"{address}:8500")
        with Reader(agent_flags=f"-bind={address} -client={address}") as reader:
            reader.follow(text.replace("127.0.0", block.prefix), str(page))


@pytest.mark.gate
@pytest.mark.slow
def test_the_commands_of_the_tutorial_for_cluster_up_print_what_it_shows(own_network: list[str]) -> None:
    page = CLUSTER_UP.read_text(encoding="utf-8")
    assert has_examples(page)
    with Reader(own_network) as reader:
        reader.follow(page, str(CLUSTER_UP))


@pytest.mark.parametrize(
    ("right", "wrong"),
    [
        ("```console\n$ a=1\n$ echo $a\n1\n```", "```console\n$ a=2\n$ echo $a\n1\n```"),
        ("```console\n$ true\n```", "```console\n$ false\n```"),
        ("```console\n$ echo a\n…\n```", "```console\n$ echo a; false\n…\n```"),
        ("```python\nprint(1)\n```\n\n```text output\n1\n```", "```python\nprint(2)\n```\n\n```text output\n1\n```"),
        ("```python\na = 1\n```", "```python\nprint(1)\n```"),
        ("```python\nif True:\n    a = 1\n    b = 2\n```", "```python\nif True:\n    a = 1\n\n    b = 2\n```"),
        ("```python\nif True:\n    a = 1\n\nb = 2\n```", "```python\nif True:\n    a = 1\nb = 2\n```"),
        ("```python\na = [\n\n]\n```", "```python\na = [\n```"),
        ("```python\na = abs(1)\n```", "```python\nabs(1)\n```"),
        ("```text\n1\n```", "```text output\n1\n```"),
        (
            '```text title="f"\n1\n```\n```console\n$ cat f\n1\n```',
            '```text title="f"\n2\n```\n```console\n$ cat f\n1\n```',
        ),
    ],
)
def test_the_reader_accepts_a_right_example_and_refuses_a_wrong_one(right: str, wrong: str) -> None:
    with Reader() as reader:
        reader.follow(right, "right.md")
        with pytest.raises(AssertionError, match=r"wrong\.md"):
            reader.follow(wrong, "wrong.md")


@pytest.mark.parametrize(
    ("printed", "shown", "matches"),
    [
        ("a   b\n\nc", "a b\nc\n", True),
        ("id 17 made", "id … made", True),
        ("id 17\nmade", "id … made", False),
        ("a\nb\nc\nd", "a\n…\nd", True),
        ("a\nd", "a\n…\nd", True),
        ("a\nb", "a", False),
        ("a", "", False),
    ],
)
def test_an_ellipsis_stands_for_part_of_a_line_or_for_whole_lines(printed: str, shown: str, matches: bool) -> None:
    assert is_shown(printed, shown) == matches
