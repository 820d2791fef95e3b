"""What to do about a missing package, by how pyconsul was installed."""

import sys
from pathlib import Path

import pytest

from pyconsul_cli.extras import how_to_install


def test_the_install_hint_for_an_optional_package_uses_pip_or_pipx_as_the_installation_does(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sys, "executable", "/opt/venv/bin/python")
    assert how_to_install("pyroute2") == "/opt/venv/bin/python -m pip install pyroute2"
    monkeypatch.setattr(sys, "executable", "/opt/my tools/bin/python")
    assert how_to_install("pyroute2") == '"/opt/my tools/bin/python" -m pip install pyroute2'
    environment = tmp_path / "pyconsul-server"  # as pipx makes it
    environment.mkdir()
    (environment / "pipx_metadata.json").touch()
    monkeypatch.setattr(sys, "prefix", str(environment))
    assert how_to_install("pyroute2") == "pipx inject pyconsul-server pyroute2"
