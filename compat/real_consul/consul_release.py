"""Consul 1.16.1 as a program and as source, and older versions as programs. Run as a module, it builds 1.16.1."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple, TypeVar
from unittest import SkipTest

from compat.fetching import FETCH_S, QUICK_BUILD, cache_folder, conda_package, debian_packages, fetch, go

T = TypeVar("T")

HERE = Path(__file__).parent
MODULE = "github.com/hashicorp/consul"
VERSION = "v1.16.1"
BUILD_S = 3600.0
OLD: dict[str, Callable[[], Path]] = {
    "1.8.7": lambda: debian_packages("bullseye", "usr/bin/consul", "consul") / "usr/bin/consul",
    "1.7.3": lambda: conda_package("consul=1.7.3") / "bin/consul",
}
"""Older versions, and how each is fetched."""
OLD_IN_CI = ("1.8.7",)


class Old(NamedTuple):
    """An older version of Consul."""

    version: str
    program: str


def old_versions() -> tuple[str, ...]:
    """Those that the tests run."""
    return OLD_IN_CI if os.environ.get("CI") else tuple(OLD)


def old(version: str) -> Old:
    return Old(version, str(OLD[version]()))


def is_the_release(program: str) -> bool:
    """Not another version, and not pyconsul under Consul's name."""
    environment = {**os.environ, "CHECKPOINT_DISABLE": "1"}
    said = subprocess.run([program, "version"], env=environment, capture_output=True, text=True, check=False).stdout
    return said.startswith(f"Consul {VERSION}\n") and "pyconsul" not in said


def program() -> str:
    """The one that CONSUL names; else the one on PATH, if it is this release; else one that is built once."""
    if named := os.environ.get("CONSUL"):
        if not is_the_release(named):
            raise ValueError(f"CONSUL={named} is not Consul {VERSION}")
        return named
    if (found := shutil.which("consul")) and is_the_release(found):
        return found
    folder = cache_folder("consul", HERE / "go.mod", HERE / "go.sum")
    build = [go(), "build", "-C", str(HERE), *QUICK_BUILD, "-o", str(folder / "consul"), MODULE]
    fetch(folder, ["/usr/bin/env", "GOGC=400", *build], BUILD_S)
    return str(folder / "consul")


def source() -> Path:
    command = [go(), "mod", "download", "-json", f"{MODULE}@{VERSION}"]
    done = subprocess.run(command, cwd=HERE, capture_output=True, text=True, timeout=FETCH_S, check=False)
    if done.returncode != 0:
        raise SkipTest(f"the source of Consul cannot be fetched: {(done.stdout + done.stderr)[-500:]}")
    return Path(json.loads(done.stdout)["Dir"])


def required(find: Callable[[], T]) -> T:
    """What cannot be had skips a test, but fails it in CI and for a release."""
    try:
        return find()
    except SkipTest as reason:
        if os.environ.get("CI") or os.environ.get("PYCONSUL_TEST_RELEASES"):
            raise RuntimeError(f"This run needs Consul: {reason}") from None
        raise


if __name__ == "__main__":
    print(program())
