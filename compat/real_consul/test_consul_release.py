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
    monkeypatch.delenv("CONSUL", raising=False)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    (tmp_path / "go").write_text("#!/bin/sh\nexit 1\n")
    (tmp_path / "go").chmod(0o755)


@pytest.mark.usefixtures("nothing_installed")
def test_consul_on_the_path_is_not_used(tmp_path: Path) -> None:
    fake(tmp_path, "v1.16.1")
    assert consul_release.version() == "1.12.9"
    with pytest.raises(SkipTest, match="cannot be fetched"):
        consul_release.program()


@pytest.mark.usefixtures("nothing_installed")
def test_program_in_the_variable_consul_is_used_only_if_its_version_matches_exactly(tmp_path, monkeypatch):
    for version in ("1.16.1", "1.12.9"):
        monkeypatch.setenv("CONSUL", program := fake(tmp_path, f"v{version}"))
        assert (consul_release.version(), consul_release.program()) == (version, program)
    fake(tmp_path, "v1.16.10")
    with pytest.raises(ValueError, match=r"is not Consul 1\.16\.1 or 1\.12\.9"):
        consul_release.program()


@pytest.mark.usefixtures("nothing_installed")
def test_consuls_source_is_downloaded_only_for_a_build_and_can_be_named_instead(tmp_path, monkeypatch):
    monkeypatch.delenv("CONSUL_SOURCE", raising=False)
    assert consul_release.reference_source() is None
    with pytest.raises(SkipTest, match="cannot be fetched"):
        consul_release.source()
    monkeypatch.setenv("CONSUL_SOURCE", str(tmp_path))
    with pytest.raises(ValueError, match="is not a folder with the source"):
        consul_release.source()
    (tmp_path / "agent/structs").mkdir(parents=True)
    assert (consul_release.source(), consul_release.source("api")) == (tmp_path, tmp_path / "api")


def test_no_go_module_needs_the_modules_of_consul_whose_licence_is_not_free():
    files = [file for name in ("go.mod", "go.sum") for file in (ROOT / "compat").rglob(name)]
    assert f"consul v{consul_release.BUILT}\n" in (consul_release.HERE / "go.mod").read_text()
    assert consul_release.HERE / "go.sum" in files
    assert [file for file in files if re.search("consul/(envoyextensions|troubleshoot)", file.read_text())] == []


def test_pyconsul_is_rejected_as_the_reference_consul_binary(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CONSUL", str(Path(sys.executable).with_name("pyconsul")))
    with pytest.raises(ValueError, match="is not Consul"):
        consul_release.program()
