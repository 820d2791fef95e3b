"""The examples of the guides, run in their order as a reader would type them, and the site made of all pages."""

from __future__ import annotations

import inspect
import re
import shlex
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from pyconsul.testing import TestServer
from pyconsul.testing.processes import AddressBlock
from pyconsul_cli.command import Io
from pyconsul_cli.main import main
from tests.support.paths import ROOT

DOCS = ROOT / "docs"
GUIDES = sorted((DOCS / "tutorial").glob("*.md"))
EXAMPLE = re.compile(r"^```(python|console)\n(.*?)^```", re.DOTALL | re.MULTILINE)


def pages() -> list[Path]:
    return [page for page in GUIDES if EXAMPLE.search(page.read_text())]


@pytest.fixture
def addresses() -> Iterator[str]:
    """For servers of the examples, instead of ``127.0.0``, whose ports may be in use."""
    block = AddressBlock()
    yield block.prefix
    block.release()


def run_commands(text: str) -> None:
    """``$ pyconsul …``, each followed by what it prints."""
    for command in text.removeprefix("$ ").split("\n$ "):
        line, _, expected = command.partition("\n")
        program, *words = shlex.split(line)
        assert program == "pyconsul", line
        with tempfile.TemporaryFile() as nothing, tempfile.TemporaryFile("a+b") as output:
            main(words, Io(nothing, output, output))
            output.seek(0)
            assert output.read().decode().strip() == expected.strip(), line


def run_python(text: str, page: Path, names: dict[str, object], request: pytest.FixtureRequest) -> None:
    """Tests in it are called with their fixtures, but those that need a cluster only in the slow run."""
    before = set(names)
    exec(compile(text, str(page), "exec"), names)
    for name in names.keys() - before:
        test = names[name]
        if name.startswith("test_") and callable(test):
            fixtures = list(inspect.signature(test).parameters)
            if "consul_cluster" not in fixtures:
                test(*map(request.getfixturevalue, fixtures))


@pytest.mark.parametrize("page", pages(), ids=lambda page: page.stem)
def test_the_examples_of_a_guide_run_as_printed(
    page: Path, addresses: str, consul_server: TestServer, request: pytest.FixtureRequest,
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch,
) -> None:  # fmt: skip
    monkeypatch.chdir(tmp_path)
    names: dict[str, object] = {}
    whole = page.read_text().replace("127.0.0", addresses)
    for example in EXAMPLE.finditer(whole):
        language, text = example.groups()
        if language == "console":
            run_commands(text)
        else:
            lines_before = whole.count("\n", 0, example.start(2))  # for the traceback
            run_python("\n" * lines_before + text, page, names, request)


@pytest.mark.slow
def test_the_examples_that_need_a_cluster_pass_against_one(request: pytest.FixtureRequest) -> None:
    [page] = [page for page in GUIDES if "(consul_cluster)" in page.read_text()]
    names: dict[str, object] = {}
    for _, text in EXAMPLE.findall(page.read_text()):
        exec(compile(text, str(page), "exec"), names)
    [test] = [
        each for each in names.values() if callable(each) and "consul_cluster" in inspect.signature(each).parameters
    ]
    test(request.getfixturevalue("consul_cluster"))


def test_the_generated_references_are_current(tmp_path: Path) -> None:
    """The generator gets each page with only the part that is written by hand, and must restore the rest."""
    pages = [DOCS / "reference" / f"{name}.md" for name in ("cli", "configuration", "metrics", "python")]
    for page in pages:
        head, end_of_marker, _ = page.read_bytes().partition(b"do not edit. -->\n")
        (tmp_path / page.name).write_bytes(head + end_of_marker)
    subprocess.run([sys.executable, str(ROOT / "packaging" / "reference.py"), str(tmp_path)], check=True)
    outdated = [page.name for page in pages if page.read_bytes() != (tmp_path / page.name).read_bytes()]
    assert not outdated, "run `python3 dev.py reference`, and commit docs/reference"


def test_the_generated_references_have_their_entries() -> None:
    for name, entry in (
        ("cli", "## kv get\n"),
        ("cli", "-separator"),
        ("configuration", "| `ports.http` | int | `8500` |"),
        ("metrics", "| `raft.apply` | counter |"),
        ("python", "client.kv.get("),
    ):
        assert entry in (DOCS / "reference" / f"{name}.md").read_text(encoding="utf-8"), name


@pytest.mark.gate
@pytest.mark.slow
def test_the_site_has_every_page_and_no_dead_link(tmp_path: Path) -> None:
    pytest.importorskip("zensical")
    command = [sys.executable, str(ROOT / "packaging" / "site.py"), str(tmp_path / "site")]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    built = {page.relative_to(tmp_path / "site").with_suffix(".md") for page in (tmp_path / "site").rglob("*.html")}
    assert {page.relative_to(DOCS) for page in DOCS.rglob("*.md")} - built == {Path("README.md")}
    assert {Path("index.md"), Path("manual.md")} <= built
    dead = [
        f"{page.name}: {link}"
        for page in (tmp_path / "site").rglob("*.html")
        for link in set(re.findall(r'<(?:a|img)[^>]* (?:href|src)="(?!/|\w+:)([^"#]+)', page.read_text()))
        if not (page.parent / link).exists()
    ]
    assert dead == []
    loaded = re.findall(
        r'<(?:script|link|img)[^>]* (?:src|href)="(https?://[^"]*)', (tmp_path / "site/index.html").read_text()
    )
    assert loaded == [], "the site asks other hosts"
