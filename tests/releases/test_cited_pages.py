"""The pages and headings to which the messages of a released version send their reader are still in the manual."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.releases.released import Release, each_release
from tests.support.source_strings import citations, is_in_manual, strings_in

pytestmark = pytest.mark.gate


@each_release
def test_the_pages_and_headings_that_a_releases_messages_cite_exist(release: Release, tmp_path: Path) -> None:
    folder = tmp_path / "release"
    release.program(folder)
    cited = citations(strings_in(file for file in folder.resolve().rglob("*.py") if b".md" in file.read_bytes()))
    assert cited
    assert [each for each in cited if not is_in_manual(*each)] == []
