"""How other people's programs are downloaded, built and kept between runs. ``downloads.py`` says which.

A missing tool or a failed download raises SkipTest. A build that fails after its downloads is an error.
"""

import hashlib
import json
import os
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from unittest import SkipTest

from tests.support.cache_folders import fill_once

DOWNLOAD_SECONDS = 600.0
BUILD_SECONDS = 3600.0
RUN_SECONDS = 240.0
FETCH_DEBIAN = Path(__file__).with_name("fetch_debian.sh")
QUICK_BUILD = ("-gcflags=all=-l -dwarf=false", "-ldflags=-s -w")
"""Go without inlining and debug information: for tests, not for benchmarks. Equal flags share Go's build cache."""


class BuildError(Exception):
    """A program does not compile. The text has the compiler's output."""


def cached(name: str, pins: Iterable[Path | str], fill: Callable[[Path], object]) -> Path:
    """A folder that ``fill`` has filled, in this run or an earlier one. Other ``pins`` give another folder."""
    base = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "pyconsul-compat"
    pinned = b"".join(pin.encode() if isinstance(pin, str) else pin.read_bytes() for pin in pins)
    return fill_once(base / f"{name}-{hashlib.sha256(pinned).hexdigest()[:16]}", "fetched", fill)


def tool(name: str) -> str:
    """The path of an installed program."""
    found = shutil.which(name) or shutil.which(name, path="/usr/local/go/bin")
    if found is None:
        raise SkipTest(f"{name} is not on this machine")
    return found


def download(folder: Path, *command: str | Path) -> str:
    """Runs a command that needs a registry, and returns its output."""
    try:
        done = subprocess.run(
            command, cwd=folder, capture_output=True, text=True, timeout=DOWNLOAD_SECONDS, check=False
        )
    except subprocess.TimeoutExpired:
        raise SkipTest(f"{folder.name} cannot be fetched within {DOWNLOAD_SECONDS:.0f} s") from None
    if done.returncode != 0:
        raise SkipTest(f"{folder.name} cannot be fetched here: {(done.stdout + done.stderr)[-500:]}")
    return done.stdout


def python_packages(name: str, requirements: Path) -> Path:
    """A folder for PYTHONPATH with the pinned packages, and nothing of ours."""
    pip = [sys.executable, "-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-deps"]
    pip += ["--target=packages", f"--requirement={requirements}"]
    name = f"{name}-{sys.implementation.cache_tag}"
    return cached(name, [requirements], lambda folder: download(folder, *pip)) / "packages"


def npm_packages(project: Path) -> Path:
    """A folder with ``node_modules`` as the project's lock file says."""
    npm, pins = tool("npm"), [project / "package.json", project / "package-lock.json"]

    def install(folder: Path) -> None:
        for pin in pins:
            shutil.copy(pin, folder)
        download(folder, npm, "ci", "--no-audit", "--no-fund")

    return cached(project.name, pins, install)


def debian_packages(suite: str, program: str, *packages: str, as_of: str = "") -> Path:
    """A folder with the files of packages from a release of Debian.

    ``program`` is one of them, which must run here. With another ``as_of``, they are downloaded again.
    """
    command = ["sh", FETCH_DEBIAN, suite, program, *packages]
    return cached(f"debian-{suite}", [FETCH_DEBIAN, *packages, as_of], lambda folder: download(folder, *command))


def debian_system(suite: str, *packages: str) -> Path:
    """The root file system of a minimal Debian with these packages."""
    command = [tool("debootstrap"), "--variant=minbase", f"--include={','.join(packages)}", suite, "root"]
    return cached(f"debian-{suite}", packages, lambda folder: download(folder, *command)) / "root"


def conda_install(folder: Path, *arguments: str) -> None:
    """Installs packages from conda-forge in ``files`` below the folder."""
    options = ["--yes", "--quiet", "--override-channels", "--channel=conda-forge", f"--root-prefix={folder}/root"]
    download(folder, tool("micromamba"), "create", *options, f"--prefix={folder}/files", *arguments)


def conda_package(package: str) -> Path:
    """A folder with the files of a package from conda-forge, given as NAME=VERSION."""
    return cached("conda", [package], lambda folder: conda_install(folder, package)) / "files"


def go_source(module: str) -> Path:
    """A folder with the source of a published Go module, given as PATH@VERSION, for ``go_program`` to build."""

    def copy(folder: Path) -> None:
        source = json.loads(download(folder, tool("go"), "mod", "download", "-json", module))["Dir"]
        shutil.copytree(source, folder / "source")
        subprocess.run(["chmod", "-R", "u+w", folder], check=True)  # Go's own copy is read-only

    return cached("go-source", [module], copy) / "source"


def go_build(module: Path, program: Path, verb: str, *arguments: str) -> None:
    """Downloads what the module needs, and writes ``program`` with ``go build`` or ``go test -c``."""
    download(module, tool("go"), "mod", "download")
    done = subprocess.run(
        [tool("go"), verb, "-o", program, *arguments], cwd=module, env={**os.environ, "GOGC": "400"},
        capture_output=True, text=True, timeout=BUILD_SECONDS, check=False,
    )  # fmt: skip
    if done.returncode != 0:
        raise BuildError(f"{program.name} cannot be built in {module}:\n{(done.stdout + done.stderr)[-4000:]}")


def go_program(name: str, module: Path, *arguments: str) -> Path:
    """The program that ``go_build`` makes. It is built again when a source, a version or an argument changes."""
    pins = [*sorted(module.rglob("*.go")), *sorted(module.glob("go.*")), *arguments]
    return cached(name, pins, lambda folder: go_build(module, folder / name, *arguments)) / name


def run(command: Sequence[str], folder: Path, environment: dict[str, str]) -> str:
    """Runs a client's own checks; fails with what it printed."""
    result = subprocess.run(
        command, cwd=folder, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True,
        timeout=RUN_SECONDS, check=False,
    )  # fmt: skip
    output = result.stdout + result.stderr
    print(output)
    assert result.returncode == 0, f"{' '.join(command)} ended with {result.returncode}:\n{output[-6000:]}"
    return output
