"""The pages and headings to which the messages of a released version send their reader are still in the manual."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from tests.releases.released import Release, each_release
from tests.support.paths import ROOT
from tests.support.source_strings import strings_in

pytestmark = pytest.mark.gate

CITATION = re.compile(r"""(?:["']([^"'\n]+)["'] in )?(docs/[\w/-]+\.md)(?:, "([^"\n]+)")?""")
"""A page, with a heading before or after it."""


@each_release
def test_the_pages_and_headings_that_a_releases_messages_cite_exist(release: Release, tmp_path: Path) -> None:
    folder = tmp_path / "release"
    release.program(folder)
    cited = CITATION.findall(strings_in(file for file in folder.resolve().rglob("*.py") if b".md" in file.read_bytes()))
    assert cited
    assert {page for _, page, _ in cited if not (ROOT / page).is_file()} == set()
    headings = {(before or after, page) for before, page, after in cited if before or after}
    assert [(title, page) for title, page in headings if f"# {title}\n" not in (ROOT / page).read_text("utf-8")] == []
