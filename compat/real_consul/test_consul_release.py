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
    """PATH is ``tmp_path``, and every build fails."""
    monkeypatch.delenv("CONSUL", raising=False)
    monkeypatch.delenv("PYCONSUL_TEST_RELEASES", raising=False)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.setattr(consul_release, "go", lambda: "/bin/false")


@pytest.mark.usefixtures("nothing_installed")
@pytest.mark.parametrize(("ci", "outcome"), [("true", RuntimeError), ("", SkipTest)])
def test_only_the_release_is_taken_from_the_path(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, ci: str, outcome: type[Exception]
) -> None:
    monkeypatch.setenv("CI", ci)
    assert fake(tmp_path, "v1.16.1") == consul_release.required(consul_release.program)
    fake(tmp_path, "v1.16.10")
    with pytest.raises((RuntimeError, SkipTest), match="cannot be fetched") as raised:
        consul_release.required(consul_release.program)
    assert raised.type is outcome


def test_pyconsul_is_not_taken_for_consul(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CONSUL", str(Path(sys.executable).with_name("pyconsul")))
    with pytest.raises(ValueError, match="is not Consul"):
        consul_release.program()
