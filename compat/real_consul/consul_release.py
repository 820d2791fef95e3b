"""The versions of Consul that the tests run or read. Run as a module, it builds 1.12.9.

pyconsul speaks the protocols of 1.16.1, but nothing here builds that version: it needs two Go modules whose present
licence is not a free one. So the live tests run beside 1.12.9.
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


def program() -> str:
    """The Consul of the live tests: 1.12.9, which is built once."""
    return str(go_program("consul", HERE, "build", *QUICK_BUILD, MODULE))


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


def source(module: str = "") -> Path:
    """The source of Consul 1.12.9, for tests that read it.

    ``module`` names one of the further Go modules in Consul's repository, such as ``api``.
    """
    program()  # The build downloads the source.
    return Path(download(HERE, tool("go"), "list", "-m", "-f={{.Dir}}", f"{MODULE}/{module}".rstrip("/")).strip())


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description="Prints the path of Consul's program, and builds it if necessary.")
    parser.add_argument("--for-benchmarks", action="store_true", help="with Go's default flags, which takes longer")
    print(for_benchmarks() if parser.parse_args().for_benchmarks else program())
