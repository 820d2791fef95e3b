"""A real engine starts with the configuration that ``docker-network install`` writes."""

import json
import os
import shutil
import subprocess
from pathlib import Path

import pytest

from compat.platforms.docker_engine import package
from tests.support import tutorial

pytestmark = pytest.mark.slow

DAEMON = "etc/docker/daemon.json"


@pytest.fixture
def root(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A host whose router has announced itself as a name server, beside an engine that can check its configuration."""
    monkeypatch.setenv("PATH", package.fetched_engine("current"))
    for name, text in (("etc/resolv.conf", "nameserver fe80::1%eth0\nnameserver 192.0.2.1\n"), (DAEMON, "{}")):
        path = tmp_path / "root" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
    return tmp_path / "root"


def install(root: Path) -> subprocess.CompletedProcess[str]:
    (root.parent / "bin").mkdir()
    (root.parent / "bin/systemctl").symlink_to("/bin/true")
    path = f"{root.parent}/bin:{os.environ['PATH']}"
    command = [*tutorial.console_script(), "docker-network", "install", f"-root={root}", "-yes"]
    return subprocess.run(command, env={"PATH": path}, capture_output=True, text=True, check=False)


def test_dockerd_accepts_the_daemon_json_that_docker_network_install_writes(root: Path) -> None:
    assert install(root).returncode == 0
    assert json.loads((root / DAEMON).read_text())["dns"] == ["169.254.53.53", "192.0.2.1"]
    checked = subprocess.run(["dockerd", "--validate", f"--config-file={root / DAEMON}"], check=False)
    assert checked.returncode == 0


def test_install_fails_and_keeps_daemon_json_if_dockerd_rejects_the_configuration(root: Path) -> None:
    """Whoever has chosen it."""
    chosen = '{"dns": ["fe80::1%eth0"]}'
    (root / DAEMON).write_text(chosen)
    refused = install(root)
    assert refused.returncode == 1
    assert f"Docker would not start with {root / DAEMON}: " in refused.stderr
    assert "invalid IP address: fe80::1%eth0" in refused.stderr
    assert (root / DAEMON).read_text() == chosen


def test_install_succeeds_if_dockerd_validate_rejects_even_the_unchanged_configuration(
    root: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Some need the flags of their service for that."""
    alone = root.parent / "alone"
    alone.mkdir()
    (alone / "dockerd").symlink_to(str(shutil.which("dockerd")))
    monkeypatch.setenv("PATH", str(alone))
    assert subprocess.run(["dockerd", "--validate", f"--config-file={root / DAEMON}"], check=False).returncode != 0
    assert install(root).returncode == 0
