"""Runs CPython for Windows under Wine."""

import os
import shutil
import struct
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

import pytest

from compat import downloads
from compat.platforms.windows import lazy_imports
from tests.support.paths import ROOT


class WindowsPython(NamedTuple):
    command: list[str]
    environment: dict[str, str]


@contextmanager
def windows_python(folder: Path) -> Iterator[WindowsPython]:
    """With a new Wine prefix in the folder. All its processes end with the block."""
    if not shutil.which("wine"):
        pytest.skip("wine is not on this machine")
    python, prefix = downloads.windows_python(), folder / "prefix"
    environment = {
        **os.environ,
        "WINEPREFIX": str(prefix),
        "WINEDEBUG": "-all",
        "WINEDLLOVERRIDES": "mscoree,mshtml,winemenubuilder.exe=",  # no download of Mono and Gecko, no menu entries
        "WINEPATH": f"Z:{python.parent}/Library/bin;Z:{folder}",
        "PYTHONPATH": f"Z:{sources_for_3_14(folder / 'sources')};Z:{ROOT}",
        "LC_ALL": "C.UTF-8",
    }
    prefix.mkdir()
    try:
        with (folder / "wine.log").open("w") as log:  # Wine's services would keep a pipe open
            for command in (["wineserver", "--persistent=60"], ["wine", "winecfg", "-v", "win10"]):
                subprocess.run(command, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log, check=True)
        # Rust's library, and so cryptography, needs this function of Windows 10. Wine 8 has only its older name.
        library = forwarding_library(b"ProcessPrng", b"advapi32.SystemFunction036")
        (prefix / "drive_c/windows/system32/bcryptprimitives.dll").write_bytes(library)
        yield WindowsPython(["wine", str(python)], environment)
    finally:
        subprocess.run(["wineserver", "--kill"], env=environment, check=False)
        subprocess.run(["wineserver", "--wait"], env=environment, check=False)
        shutil.rmtree(prefix)  # hundreds of megabytes


def sources_for_3_14(folder: Path) -> Path:
    """Copies pyconsul into the folder, with an imitation of its lazy imports, and returns the folder."""
    for package in (ROOT / "pyconsul", ROOT / "cli/pyconsul_cli"):
        shutil.copytree(package, folder / package.name, ignore=shutil.ignore_patterns("__pycache__"))
    for path in folder.rglob("*.py"):
        if "lazy " in (source := path.read_text()):
            path.write_text(lazy_imports.rewritten(source))
    shutil.copy(lazy_imports.__file__, folder)
    return folder


def forwarding_library(name: bytes, target: bytes) -> bytes:
    """A DLL in the format PE32+ without code. Its one section is the table that exports ``target`` as ``name``."""
    page, block = 0x1000, 0x200
    functions, names, ordinals, texts = page + 40, page + 44, page + 48, page + 50
    exports = struct.pack("<12x7I", texts, 1, 1, 1, functions, names, ordinals)
    exports += struct.pack("<IIH", texts + len(name) + 1, texts, 0) + name + b"\0" + target + b"\0"
    dos = struct.pack("<2s58xI", b"MZ", 64)
    coff = struct.pack("<4sHH12xHH", b"PE", 0x8664, 1, 240, 0x2022)
    optional = struct.pack("<H22xQII8xH6xII4xH38xI", 0x20B, 0x7000_0000, page, block, 6, 2 * page, block, 3, 16)
    directories = struct.pack("<II120x", page, len(exports))
    section = struct.pack("<8s4I12xI", b".edata", len(exports), page, block, block, 0x4000_0040)
    return (dos + coff + optional + directories + section).ljust(block, b"\0") + exports.ljust(block, b"\0")
