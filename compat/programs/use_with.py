"""Programs that use Consul, run unchanged with the settings that docs/use-with shows."""

from __future__ import annotations

import re
import shutil
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.paths import ROOT

PAGES = ROOT / "docs" / "use-with"


def needs(program: str, package: str) -> pytest.MarkDecorator:
    return pytest.mark.skipif(shutil.which(program) is None, reason=f"needs Debian's package {package}")


def example(page: str, language: str, places: Mapping[str, str]) -> str:
    """The page's block of code in that language, with the places of this test instead of those that it names."""
    found = re.search(rf"```{language}\n(.*?)```", (PAGES / f"{page}.md").read_text(), re.S)
    assert found is not None
    text = found[1]
    for shown, here in places.items():
        assert shown in text, f"{page} no longer names {shown}"
        text = text.replace(shown, here)
    return text


@contextmanager
def running(command: Sequence[str], log: Path, user: str | None = None) -> Iterator[subprocess.Popen[bytes]]:
    """Runs a program until the block is left. Its output is printed then, which pytest shows if the test fails."""
    with log.open("ab") as output:
        process = subprocess.Popen(command, stdout=output, stderr=output, stdin=subprocess.DEVNULL, user=user)
    try:
        yield process
    finally:
        process.terminate()
        try:
            process.wait(30)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()
        print(f"--- {command[0]}\n{log.read_text(errors='replace')[-4000:]}")
