"""The versions of Consul that the tests run or read. Run as a module, it builds 1.12.9.

pyconsul speaks the protocols of 1.16.1, but nothing here builds that version: it needs two Go modules whose present
licence is not a free one. So the live tests run beside 1.12.9, unless the variable CONSUL names a program of 1.16.1.
"""

import argparse
import os
import re
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from compat.fetching import QUICK_BUILD, conda_package, debian_packages, download, go_program, tool

HERE = Path(__file__).parent
MODULE = "github.com/hashicorp/consul"
REFERENCE = "1.16.1"
"""The version that pyconsul speaks."""
BUILT = "1.12.9"
"""The version in ``go.mod``."""
OLD: dict[str, Callable[[], Path]] = {
    "1.10.3": lambda: go_program("consul", HERE / "consul_1_10", "build", *QUICK_BUILD, MODULE),
    "1.8.7": lambda: debian_packages("bullseye", "usr/bin/consul", "consul") / "usr/bin/consul",
    "1.7.3": lambda: conda_package("consul=1.7.3") / "bin/consul",
}
"""Older versions, and how each is fetched."""
OLD_IN_CI = ("1.10.3", "1.8.7")


class Old(NamedTuple):
    """An older version of Consul."""

    version: str
    program: str

    @property
    def release(self) -> tuple[int, ...]:
        """The major and minor version, for comparisons."""
        return tuple(map(int, self.version.split(".")[:2]))

    @property
    def has_legacy_intentions(self) -> bool:
        """Whether it keeps intentions in a table of their own, and cannot restore them as config entries."""
        return self.release < (1, 9)


def old(version: str) -> Old:
    return Old(version, str(OLD[version]()))


def version_of(program: str) -> str | None:
    """The version of a Consul program, such as "1.12.9". None for another program, also pyconsul under that name."""
    environment = {**os.environ, "CHECKPOINT_DISABLE": "1"}
    said = subprocess.run([program, "version"], env=environment, capture_output=True, text=True, check=False).stdout
    found = re.match(r"Consul v(\S+)\n", said)
    return found[1] if found and "pyconsul" not in said else None


def version() -> str:
    """The version of ``program()``, which is not built for this. Raises ValueError if CONSUL names another one."""
    if not (named := os.environ.get("CONSUL")):
        return BUILT
    found = version_of(named)
    if found not in (REFERENCE, BUILT):
        raise ValueError(f"CONSUL={named} is not Consul {REFERENCE} or {BUILT}")
    return found


def program() -> str:
    """The Consul of the live tests: the one that CONSUL names, or else 1.12.9, which is built once."""
    version()  # It refuses any other program.
    return os.environ.get("CONSUL") or str(_built())


def _built() -> Path:
    return go_program("consul", HERE, "build", *QUICK_BUILD, MODULE)


def for_benchmarks() -> str:
    """Consul 1.12.9, built once with Go's default flags. No test needs it."""
    return str(go_program("consul", HERE, "build", MODULE))


def require_inlining(program: str) -> None:
    """Raises SystemExit if the build flags that Go records in a program turn off inlining or optimization."""
    flags = re.search(rb"\nbuild\t(-gcflags=[^\n]*)", Path(program).read_bytes())
    if flags and re.search(rb'[="\s]-[lN]["\s]', flags[1] + b" "):
        raise SystemExit(
            f"{program} was built with {flags[1].decode()}, which slows it down. Measure a release, or the program"
            " that `python -m compat.real_consul.consul_release --for-benchmarks` builds"
        )


def reference_source() -> Path | None:
    """The folder with the source of 1.16.1 that the variable CONSUL_SOURCE names, if it is set."""
    named = os.environ.get("CONSUL_SOURCE")
    if named and not Path(named, "agent/structs").is_dir():
        raise ValueError(f"CONSUL_SOURCE={named} is not a folder with the source of Consul {REFERENCE}")
    return Path(named) if named else None


def source(module: str = "") -> Path:
    """Consul's source, for tests that read it: the folder in CONSUL_SOURCE, or else the one that is built here.

    ``module`` names one of the further Go modules in Consul's repository, such as ``api``.
    """
    if named := reference_source():
        return named / module
    _built()
    return Path(download(HERE, tool("go"), "list", "-m", "-f={{.Dir}}", f"{MODULE}/{module}".rstrip("/")).strip())


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description="Prints the path of Consul's program, and builds it if necessary.")
    parser.add_argument("--for-benchmarks", action="store_true", help="with Go's default flags, which takes longer")
    print(for_benchmarks() if parser.parse_args().for_benchmarks else program())
