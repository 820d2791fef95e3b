"""Which program counts as Consul, and what happens without one."""

import re
import sys
from pathlib import Path
from unittest import SkipTest

import pytest

from compat.real_consul import consul_release
from tests.support.paths import ROOT


def fake(folder: Path, version: str) -> str:
    program = folder / "consul"
    program.write_text(f"#!/bin/sh\necho 'Consul {version}'\n")
    program.chmod(0o755)
    return str(program)


@pytest.fixture
def nothing_installed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """PATH is ``tmp_path``, and every download fails."""
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    (tmp_path / "go").write_text("#!/bin/sh\nexit 1\n")
    (tmp_path / "go").chmod(0o755)


@pytest.mark.usefixtures("nothing_installed")
def test_consul_on_the_path_is_not_used(tmp_path: Path) -> None:
    fake(tmp_path, "v1.12.9")
    with pytest.raises(SkipTest, match="cannot be fetched"):
        consul_release.program()


@pytest.mark.usefixtures("nothing_installed")
def test_reading_consuls_source_skips_a_test_if_consul_cannot_be_built():
    with pytest.raises(SkipTest, match="cannot be fetched"):
        consul_release.source()


def test_no_go_module_needs_the_modules_of_consul_whose_licence_is_not_free():
    files = [file for name in ("go.mod", "go.sum") for file in (ROOT / "compat").rglob(name)]
    assert f"consul v{consul_release.BUILT}\n" in (consul_release.HERE / "go.mod").read_text()
    assert consul_release.HERE / "go.sum" in files
    assert [file for file in files if re.search("consul/(envoyextensions|troubleshoot)", file.read_text())] == []


def test_a_version_is_reported_for_consul_but_not_for_pyconsul(tmp_path: Path) -> None:
    assert consul_release.version_of(fake(tmp_path, "v1.12.9")) == "1.12.9"
    assert consul_release.version_of(str(Path(sys.executable).with_name("pyconsul"))) is None
