"""Collects the licences of all that the program contains, each in a folder of its own.

Wheels often lack those of the libraries that are linked into them. These come from conda-forge's packages of the same
libraries, which ``pins/notices.txt`` names.
"""

import json
import re
import shutil
from pathlib import Path

from fetch import PINS, conda_packages

NOTICES = PINS / "notices.txt"
MACHINE = "x86_64"
"""Whose packages are pinned: the texts are the same for all."""

LINKED = {
    "cryptography": "cryptography/rust-crates",
    "libabseil": "google_re2/abseil",
    "libuv": "uvloop/libuv",
    "pybind11": "google_re2/pybind11",
    "readline": "gcc-libs/GPL-3.0",  # only for the text, to which the exception of libgcc and libstdc++ refers
}
"""conda-forge's packages, and the folders that their licences go to."""


def collect(packages: Path, root: Path, target: Path) -> None:
    """``packages``: the installed wheels. ``root``: the checkout. ``target`` has those of Python's libraries already.

    Raises ValueError if a licence is missing, and SystemExit if a package cannot be had.
    """
    for information in packages.glob("*.dist-info"):
        _of_wheel(information, target / information.name.split("-")[0].lower())
    with conda_packages(MACHINE, NOTICES) as fetched:
        for package, folder in LINKED.items():
            shutil.copytree(fetched / package / "info/licenses", target / folder)
    shutil.copytree(target / "openssl", target / "cryptography/openssl")
    shutil.copy(packages / "isal/isa-l/LICENSE", target / "isal/ISA-L.txt")
    _check_crates(target / "cryptography")
    (target / "pyconsul").mkdir()
    shutil.copy(root / "LICENSE", target / "pyconsul")
    shutil.copy(root / "pyconsul/api/ui/dist/licenses.txt", target / "pyconsul/web-ui.txt")


def _of_wheel(information: Path, target: Path) -> None:
    """In their folders, since several have the same name; and the lists of what is linked in (SBOMs)."""
    for file in information.rglob("*"):
        name = file.relative_to(information).as_posix()
        if re.match("(?i)licen|copying|notice|authors|sboms/", name) and file.is_file():
            copy = target / name.removeprefix("licenses/")
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(file, copy)
    if not target.exists():
        raise ValueError(f"{information.name} has no licence")


def _check_crates(folder: Path) -> None:
    """conda-forge's cryptography may be of another version than the wheel, and so be made of other crates."""
    linked = json.loads((folder / "sboms/cryptography-rust.cyclonedx.json").read_text())["components"]
    named = re.findall(r"package_name: (\S+)", (folder / "rust-crates/THIRDPARTY.yml").read_text())
    needed = {crate["name"] for crate in linked if crate["scope"] == "required" and "hashes" in crate}  # not its own
    if missing := needed.difference(named):
        raise ValueError(f"the cryptography of {NOTICES} has no licence of {', '.join(sorted(missing))}")
