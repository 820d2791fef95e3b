"""The generated references are current, and the site that is made of all pages is complete."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.paths import ROOT

DOCS = ROOT / "docs"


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
    search_index = (tmp_path / "site/search.json").read_text()
    assert "operate/upgrading.html" in search_index
    assert "CHANGELOG.html" not in search_index
