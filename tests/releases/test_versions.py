"""Versions and data formats count up."""

import json
import subprocess
from itertools import pairwise

from pyconsul import formats
from pyconsul.testing.processes import PYCONSUL
from pyconsul.version import VERSION
from tests.releases.released import PEERS, RELEASES


def numbers(version: str) -> list[int]:
    return [int(part) for part in version.split(".")]


def test_this_version_is_newer_than_every_release() -> None:
    """Whoever reports something can tell which one it was."""
    assert all(numbers(VERSION) > numbers(release.version) for release in RELEASES)


def test_data_formats_never_count_down() -> None:
    assert all(one.format <= other.format for one, other in pairwise(RELEASES))
    assert RELEASES[-1].format <= formats.FORMAT
    assert all(release.format in formats.RELEASES for release in RELEASES)


def test_no_agent_of_the_last_two_releases_counts_as_too_old() -> None:
    assert all(release.format >= formats.OLDEST_PEER for release in PEERS)


def test_each_data_format_names_a_released_version_or_this_one() -> None:
    assert set(formats.RELEASES.values()) <= {VERSION, *(release.version for release in RELEASES)}


def test_the_version_command_prints_the_version_and_the_data_format() -> None:
    said = subprocess.run([*PYCONSUL, "version"], capture_output=True, text=True, check=True).stdout
    assert f"Revision pyconsul-{VERSION}\n" in said
    assert f"pyconsul v{VERSION}, data format {formats.FORMAT}\n" in said
    said = subprocess.run([*PYCONSUL, "version", "-format=json"], capture_output=True, text=True, check=True).stdout
    assert json.loads(said)["Pyconsul"] == {"Version": VERSION, "DataFormat": formats.FORMAT}
