"""Makes a folder with all files of an installation at their places below ``/``: for packages, and for the container."""

import os
import shutil
import time
from pathlib import Path

import tree
from fetch import HERE, LIBRARY

from pyconsul.version import VERSION

PROGRAM = "usr/lib/pyconsul"
START = f"#!/{PROGRAM}/bin/python -ISXpyconsul=/usr/bin/pyconsul\n{tree.MAIN}"
"""No shell, which would change the environment. The kernel passes all options as one word. A link to this file is the
program by another name."""

AS_CONSUL = "pyconsul-as-consul"
"""The optional package that takes the place of Consul's."""


def fill(root: Path, machine: str = HERE) -> None:
    unit = root / "usr/lib/systemd/system/pyconsul.service"
    start = root / "usr/bin/pyconsul"
    for folder in (unit.parent, start.parent, root / "etc/pyconsul.d"):
        folder.mkdir(parents=True)
    with tree.made(machine) as (made, _):
        shutil.copytree(made, root / PROGRAM)
    shutil.copy(root / PROGRAM / LIBRARY / "pyconsul_cli/pyconsul.service", unit)
    start.write_text(START)
    tree.let_everybody_run(root, start, root / PROGRAM / "bin/python")


def fill_as_consul(root: Path) -> None:
    """Not ``/etc/consul.d``: a package would reset its owner and mode."""
    units = root / "usr/lib/systemd/system"
    for folder in (units, root / "usr/bin"):
        folder.mkdir(parents=True)
    shutil.copy(tree.ROOT / "cli/pyconsul_cli/consul.service", units)
    tree.let_everybody_run(root)
    (root / "usr/bin/consul").symlink_to("pyconsul")


def version_and_build() -> tuple[str, int]:
    """Each build replaces those before it. With the variable SOURCE_DATE_EPOCH, the same sources give the same package:
    the programs that make packages heed it, too."""
    return VERSION, int(os.environ.get("SOURCE_DATE_EPOCH") or time.time())
