"""Outside clients, fetched from their registries once and kept between runs.

A test that needs one is skipped, with the reason, where the tool is missing or the registry cannot be reached.
This module needs no pytest, so that CI can begin to fetch before that is installed.
"""

from __future__ import annotations

import fcntl
import hashlib
import os
import shutil
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from unittest import SkipTest

FETCH_S = 300.0
RUN_S = 240.0
FETCH_DEBIAN = Path(__file__).with_name("fetch_debian.sh")
QUICK_BUILD = ("-gcflags=all=-l -dwarf=false", "-ldflags=-s -w")
"""Go without inlining and debug information: for tests, not for benchmarks. Equal flags share Go's build cache."""


def cache_folder(name: str, *pins: Path | str) -> Path:
    """Where the client is kept; another folder when its versions change, or a file with them."""
    base = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "pyconsul-compat"
    pinned = b"".join(pin.encode() if isinstance(pin, str) else pin.read_bytes() for pin in pins)
    return base / f"{name}-{hashlib.sha256(pinned).hexdigest()[:16]}"


def fetch(folder: Path, command: Sequence[str], seconds: float = FETCH_S) -> None:
    """Fills the folder by a command, unless an earlier run has; skips the test when that fails."""
    folder.parent.mkdir(parents=True, exist_ok=True)
    with folder.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # another test run may be fetching it
        if not (folder / "fetched").exists():
            _fetch_again(folder, command, seconds)


def _fetch_again(folder: Path, command: Sequence[str], seconds: float) -> None:
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir()
    try:
        result = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=seconds, check=False)
    except subprocess.TimeoutExpired:
        raise SkipTest(f"{command[0]} could not fetch it within {seconds:.0f} s") from None
    if result.returncode != 0:
        raise SkipTest(f"cannot be fetched here: {(result.stdout + result.stderr)[-500:]}")
    (folder / "fetched").touch()


def python_client(name: str, requirements: Path) -> Path:
    """A folder for PYTHONPATH with the pinned packages, and nothing of ours."""
    folder = cache_folder(f"{name}-{sys.implementation.cache_tag}", requirements)
    pip = [sys.executable, "-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-deps"]
    fetch(folder, [*pip, "--target", str(folder / "packages"), "--requirement", str(requirements)])
    return folder / "packages"


def npm_client(name: str, package: Path, lock: Path) -> Path:
    """A folder with ``node_modules`` as the lock file says."""
    if shutil.which("npm") is None or shutil.which("node") is None:
        raise SkipTest("npm or node is not on this machine")
    folder = cache_folder(name, package, lock)
    copy = f"cp '{package}' '{lock}' . && npm ci --silent --no-audit --no-fund"
    fetch(folder, ["sh", "-c", copy])
    return folder


def debian_packages(suite: str, program: str, *packages: str) -> Path:
    """A folder with the files of packages from a release of Debian. ``program``: one of them, which must run here."""
    folder = cache_folder(f"debian-{suite}", FETCH_DEBIAN, *packages)
    fetch(folder, ["sh", str(FETCH_DEBIAN), suite, program, *packages])
    return folder


def conda_package(package: str) -> Path:
    """A folder with the files of a package from conda-forge, given as NAME=VERSION."""
    if shutil.which("micromamba") is None:
        raise SkipTest("micromamba is not on this machine")
    folder = cache_folder("conda", package)
    options = ["--yes", "--quiet", "--override-channels", "--channel=conda-forge", f"--root-prefix={folder / 'root'}"]
    fetch(folder, ["micromamba", "create", *options, f"--prefix={folder / 'files'}", package])
    return folder / "files"


def go() -> str:
    """The Go tool."""
    found = shutil.which("go") or shutil.which("go", path="/usr/local/go/bin")
    if found is None:
        raise SkipTest("Go is not on this machine")
    return found


def go_test(module: Path, address: str) -> str:
    """Runs the tests of a small Go module against an agent (host:port); returns what they print."""
    tool = go()
    environment = {name: value for name, value in os.environ.items() if not name.startswith("CONSUL_")}
    downloaded = subprocess.run(
        [tool, "mod", "download"], cwd=module, env=environment, capture_output=True, text=True, timeout=FETCH_S,
        check=False,
    )  # fmt: skip
    if downloaded.returncode != 0:
        raise SkipTest(f"the Go modules cannot be fetched here: {downloaded.stderr[-500:]}")
    environment["CONSUL_HTTP_ADDR"] = address
    return run([tool, "test", "-vet=off", *QUICK_BUILD, "-count=1", "-v", "."], module, environment)


def run(command: Sequence[str], folder: Path, environment: dict[str, str]) -> str:
    """Runs a client's own checks; fails with what it printed."""
    result = subprocess.run(
        command, cwd=folder, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=RUN_S,
        check=False,
    )  # fmt: skip
    output = result.stdout + result.stderr
    print(output)
    assert result.returncode == 0, f"{' '.join(command)} ended with {result.returncode}:\n{output[-6000:]}"
    return output
