"""The wheel alone in a new environment, with the oldest dependencies that it allows."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
import tomllib
import venv
from pathlib import Path

import pytest

from tests.kit.processes import AddressBlock
from tests.support.paths import ROOT

OLDER_PINS = ["multidict==6.9.1"]
"""They replace those of CI's versions that the oldest dependencies do not accept."""

PARTS = """
import asyncio
import sys

import pyconsul
import pyconsul.testing

folder, address = sys.argv[1:]


async def main(url):
    async with pyconsul.AsyncClient(url) as client, client.lock("deploy") as lock:
        return lock.held and await client.kv.get("a")


with pyconsul.testing.server() as consul:
    with pyconsul.Client(consul.url) as client:
        client.kv["a"] = "1"
    assert asyncio.run(main(consul.url)) == b"1"

with pyconsul.Server(folder, bind=address) as server, pyconsul.Client(server.address) as client:
    client.kv["a"] = "2"
    assert client.kv["a"] == b"2"
"""


def run(*command: str | Path) -> str:
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("PYTHON", "CONSUL_"))}
    done = subprocess.run(list(map(str, command)), env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.mark.slow
@pytest.mark.installation
@pytest.mark.timeout(900)  # it builds and installs, beside browsers
def test_the_installed_wheel_works_with_its_oldest_dependencies(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    source = tmp_path / "source"  # a build leaves files behind
    source.mkdir()
    for name in ("pyproject.toml", "LICENSE"):
        shutil.copy(ROOT / name, source)
    for name in ("pyconsul", "cli"):
        shutil.copytree(ROOT / name, source / name)
    run(sys.executable, "-m", "pip", "wheel", "--quiet", "--no-deps", "--wheel-dir", tmp_path, source)
    [wheel] = tmp_path.glob("*.whl")
    declared = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["dependencies"]
    oldest = [each.replace(">=", "==") for each in declared]
    if constraints := os.environ.get("PIP_CONSTRAINT"):  # CI's versions hold only for what these depend on
        replaced = tuple(re.sub("[>=]=.*", "==", each) for each in declared + OLDER_PINS)
        kept = [line for line in Path(constraints).read_text().splitlines() if not line.lower().startswith(replaced)]
        (tmp_path / "constraints.txt").write_text("\n".join(kept + OLDER_PINS))
        monkeypatch.setenv("PIP_CONSTRAINT", str(tmp_path / "constraints.txt"))
    venv.create(tmp_path / "new")
    python = tmp_path / "new" / "bin" / "python"
    run(sys.executable, "-m", "pip", "--python", python, "install", "--quiet", "--no-compile", wheel, *oldest)
    with AddressBlock() as block:
        run(python, "-c", PARTS, tmp_path / "data", block.address(1))
    assert run(python, "-m", "pyconsul", "version") == run(python.with_name("pyconsul"), "version")
