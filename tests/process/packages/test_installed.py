"""The wheels of the server and of the client, each alone in a new environment."""

import os
import shutil
import subprocess
import sys
import venv
from pathlib import Path

import pytest

from pyconsul import testing
from tests.kit.processes import AddressBlock
from tests.support.paths import ROOT

pytestmark = [pytest.mark.slow, pytest.mark.installation, pytest.mark.timeout(900)]  # they build beside browsers

PIP = (sys.executable, "-m", "pip", "--quiet")
CLIENT_ALONE = """
import pydoc
import sys

import pyconsul
from pyconsul import *

pydoc.render_doc(pyconsul)
with Client(sys.argv[1]) as client, client.lock("deploy"), client.services.registered("shop", port=80):
    client.kv["shop/port"] = "80"
    with client.settings("shop/", dict) as settings:
        assert settings.value == {"port": "80"}
for name in ("Server", "testing", "AsyncClient"):
    try:
        getattr(pyconsul, name)()
    except ModuleNotFoundError as error:
        print(error)
"""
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
FROZEN_MODULES = """
from PyInstaller.building.build_main import discover_hook_directories
from PyInstaller.config import CONF
from PyInstaller.depend.analysis import initialize_modgraph

CONF["pathex"] = []
graph = initialize_modgraph(user_hook_dirs=discover_hook_directories())
graph.import_hook("pyconsul")
print(*(module.identifier for module in graph.iter_graph()))
"""
"""Prints the modules that PyInstaller finds. A whole build would need a Python with a shared library."""


def run(*command: str | Path) -> str:
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("PYTHON", "CONSUL_"))}
    done = subprocess.run(list(map(str, command)), env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.fixture(scope="module")
def wheels(tmp_path_factory: pytest.TempPathFactory) -> dict[str, Path]:
    """Of the server and the client, built from a copy of the sources, since a build leaves files behind."""
    source, built = tmp_path_factory.mktemp("source"), tmp_path_factory.mktemp("wheels")
    for name in ("pyproject.toml", "LICENSE"):
        shutil.copy(ROOT / name, source)
    for name in ("pyconsul", "cli", "packaging/client"):
        shutil.copytree(ROOT / name, source / name)
    run(*PIP, "wheel", "--no-deps", "--wheel-dir", built, source, source / "packaging/client")
    return {name: next(built.glob(f"pyconsul_{name}-*.whl")) for name in ("server", "client")}


@pytest.fixture
def python(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Of a new environment, with a working directory outside the checkout."""
    monkeypatch.chdir(tmp_path)
    venv.create(tmp_path / "new", symlinks=True)
    return tmp_path / "new" / "bin" / "python"


def test_the_installed_server_has_its_client_its_fixtures_and_its_command(
    wheels: dict[str, Path], python: Path, tmp_path: Path
) -> None:
    run(*PIP, "--python", python, "install", "--no-compile", wheels["server"])
    with AddressBlock() as block:
        run(python, "-c", PARTS, tmp_path / "data", block.address(1))
    assert run(python, "-m", "pyconsul", "version") == run(python.with_name("pyconsul"), "version")


@pytest.mark.parametrize("options", [[], ["--target=."]], ids=["in an environment", "with --target"])
def test_the_client_alone_works_and_names_the_packages_that_it_lacks(
    wheels: dict[str, Path], python: Path, options: list[str]
) -> None:
    run(*PIP, "--python", python, "install", *options, wheels["client"])
    with testing.server() as server:
        lacking = run(python, "-c", CLIENT_ALONE, server.url).splitlines()
    assert ["pyconsul-server" in line for line in lacking] == [True, True, False] and "[async]" in lacking[2]


def test_the_client_has_its_types_and_its_extra_and_outlasts_the_server(wheels: dict[str, Path], python: Path) -> None:
    run(*PIP, "--python", python, "install", "--no-compile", f"{wheels['client']}[async]")
    program = "import pyconsul; reveal_type(pyconsul.Client().kv['a'])"
    assert "bytes" in run(sys.executable, "-m", "mypy", f"--python-executable={python}", "-c", program)
    run(*PIP, "--python", python, "install", "--no-compile", "--no-deps", wheels["server"])
    assert "pyconsul_client" not in run(python, "-c", "import pyconsul; print(pyconsul.__file__)")
    run(*PIP, "--python", python, "uninstall", "--yes", "pyconsul-server")
    run(python, "-c", "import pyconsul; pyconsul.Client(); pyconsul.AsyncClient()")


def test_pyinstaller_finds_the_modules_of_the_client(wheels: dict[str, Path], python: Path) -> None:
    run(*PIP, "--python", python, "install", "--no-compile", wheels["client"], "pyinstaller")
    assert "pyconsul.client.http.client" in run(python, "-c", FROZEN_MODULES).split()
