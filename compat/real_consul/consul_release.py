"""Consul 1.16.1 as a program and as source, and older versions as programs. Run as a module, it builds 1.16.1."""

from __future__ import annotations

import argparse
import os
import re
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from compat.fetching import QUICK_BUILD, conda_package, debian_packages, go_program, go_source

HERE = Path(__file__).parent
MODULE = "github.com/hashicorp/consul"
VERSION = "v1.16.1"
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
    return str(go_program("consul", HERE, "build", *QUICK_BUILD, MODULE))


def for_benchmarks() -> str:
    """Built once with Go's default flags. No test needs it."""
    return str(go_program("consul", HERE, "build", MODULE))


def require_inlining(program: str) -> None:
    """Raises SystemExit if the build flags that Go records in a program turn off inlining or optimization."""
    flags = re.search(rb"\nbuild\t(-gcflags=[^\n]*)", Path(program).read_bytes())
    if flags and re.search(rb'[="\s]-[lN]["\s]', flags[1] + b" "):
        raise SystemExit(
            f"{program} was built with {flags[1].decode()}, which slows it down. Measure a release, or the program"
            " that `python -m compat.real_consul.consul_release --for-benchmarks` builds"
        )


def source() -> Path:
    return go_source(f"{MODULE}@{VERSION}")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description="Prints the path of Consul's program, and builds it if necessary.")
    parser.add_argument("--for-benchmarks", action="store_true", help="with Go's default flags, which takes longer")
    print(for_benchmarks() if parser.parse_args().for_benchmarks else program())
