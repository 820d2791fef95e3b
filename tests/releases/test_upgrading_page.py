"""The changelog or OLDER_RELEASES.md warns of every setting that an earlier release ignored and this version obeys."""

import re
import subprocess
import sys
from fnmatch import fnmatchcase
from pathlib import Path

import pytest

from pyconsul.config.reference import reference
from tests.releases.released import RELEASES, Release, each_release
from tests.support.paths import ROOT

pytestmark = pytest.mark.gate

PRINT_REFERENCE = """\
from pyconsul.config.reference import reference
print(reference())
"""


def settings(reference: str) -> dict[str, bool]:
    """Whether each has an effect."""
    rows = re.findall(r"^\| `([^`]+)` \|(.*)$", reference, re.MULTILINE)
    found = {name.replace("[]", ""): "*Not served.*" not in row for name, row in rows if not name.startswith("-")}
    without = reference.partition("\n## Not served\n")[2].partition("\n## ")[0]
    without = re.sub(r"(?m)^\|[^|]*", "", without)  # the first column has the reason, which may name other settings
    return found | {name.replace("[]", ""): False for name in re.findall("`([^`]+)`", without)}


def has_effect(setting: str, listed: dict[str, bool]) -> bool:
    """Not if the reference says so of the setting, or of an object that holds it."""
    parts = setting.split(".")
    return all(listed.get(".".join(parts[:length]), True) for length in range(1, len(parts) + 1))


def warned_of(release: Release) -> set[str]:
    """The patterns in the tables of settings that somebody reads who upgrades from this release."""
    tables = [
        table
        for part in (*breaking_changes_after(release), *older_sections_for(release))
        for table in re.findall(r"(?m)^\| setting \| change \|\n((?:\|.*\n)+)", f"{part}\n")
    ]
    cells = re.findall(r"(?m)^\| (`.*?) \|", "".join(tables))
    return {name for cell in cells for name in re.findall("`([^`]+)`", cell)}


def breaking_changes_after(release: Release) -> list[str]:
    """The changelog's breaking changes of all later versions, including the unreleased one."""
    newest_first = (ROOT / "CHANGELOG.md").read_text().split("\n## ")[1:]
    assert newest_first[1].startswith(f"[{RELEASES[-1].version}]"), "the last release must follow the next version"
    later = newest_first[: len(RELEASES) - RELEASES.index(release)]
    return [each.partition("\n### Breaking changes in ")[2].partition("\n### ")[0] for each in later]


def older_sections_for(release: Release) -> list[str]:
    """The sections "Coming from" of this release and of all later ones."""
    page = (ROOT / "OLDER_RELEASES.md").read_text()
    sections = dict(each.split("\n", 1) for each in page.replace(" or earlier\n", "\n").split("\n## ")[1:])
    names = [f"the first build of {RELEASES[0].version}", *(each.version for each in RELEASES[1:])]
    return [sections.get(f"Coming from {name}", "") for name in names[RELEASES.index(release) :]]


def is_named(setting: str, patterns: set[str]) -> bool:
    """A pattern stands for all below it, too."""
    return any(fnmatchcase(setting, each) or fnmatchcase(setting, f"{each}.*") for each in patterns)


def reference_of(release: Release, folder: Path) -> str:
    """What its program prints; the first one had a page."""
    release.program(folder)
    if not (folder / "pyconsul" / "config" / "reference.py").exists():
        return release.text("docs/reference/configuration.md")
    command = [sys.executable, "-E", "-c", PRINT_REFERENCE]
    return subprocess.run(command, cwd=folder, capture_output=True, text=True, check=True).stdout


@each_release
def test_each_setting_that_begins_to_take_effect_is_a_listed_breaking_change(release: Release, tmp_path: Path) -> None:
    before, now = settings(reference_of(release, tmp_path / "release")), settings(reference())
    assert before
    obeyed = {name for name in now if has_effect(name, now) and not has_effect(name, before)}
    patterns = warned_of(release)
    unnamed = sorted(name for name in obeyed if not is_named(name, patterns))
    assert not unnamed, (
        f"an older release ignored {unnamed}. Warn of each in a table with the columns `setting` and `change`, "
        "in the changelog's breaking changes or in OLDER_RELEASES.md"
    )
