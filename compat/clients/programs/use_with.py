"""Programs that use Consul, run unchanged with the settings that docs/use-with shows."""

import re
import shutil
from collections.abc import Mapping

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
