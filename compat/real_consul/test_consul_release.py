"""Which program counts as Consul, and what happens without one."""

from __future__ import annotations

import sys
from pathlib import Path
from unittest import SkipTest

import pytest

from compat.real_consul import consul_release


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
def test_consul_binary_on_path_is_used_only_if_its_version_matches_exactly(tmp_path: Path) -> None:
    assert fake(tmp_path, "v1.16.1") == consul_release.program()
    fake(tmp_path, "v1.16.10")
    with pytest.raises(SkipTest, match="cannot be fetched"):
        consul_release.program()


def test_pyconsul_is_rejected_as_the_reference_consul_binary(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CONSUL", str(Path(sys.executable).with_name("pyconsul")))
    with pytest.raises(ValueError, match="is not Consul"):
        consul_release.program()
