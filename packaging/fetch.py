"""Gets the packages that the program is made of, by the names and hashes in ``pins/``.

Python and its libraries are conda-forge's, which run with glibc 2.17; all else is from PyPI. No program is needed for
that, and what is for one kind of processor can be fetched on another.
"""

import asyncio
import hashlib
import json
import platform
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import rattler
from rattler.networking.client import Client
from rattler.package_streaming import download_bytes, extract

PINS = Path(__file__).with_name("pins")
WHEELS = PINS / "wheels.txt"

VERSION = (PINS.parent.parent / ".python-version").read_text().strip()
LIBRARY = f"lib/python{VERSION}"

HERE = platform.machine()
PLATFORMS = {"x86_64": "linux-64", "aarch64": "linux-aarch64"}
"""Conda's names for those that there are pins for."""

SETTINGS = b"/usr/lib/pyconsul"
"""Where libraries look for their settings: a place of root's, instead of the folder that they were built in."""
CERTIFICATES = {b"/ssl/cert.pem": b"/etc/pki/tls/cert.pem", b"/ssl/certs": b"/etc/ssl/certs"}
"""The host's. The first is Red Hat's and its relatives'; others have the second, with a file for each certificate."""


def pins_of_python(machine: str) -> Path:
    return PINS / f"{PLATFORMS[machine]}.txt"


def get_python(machine: str, folder: Path) -> None:
    """With its libraries, and the licences of all in ``share/licenses``. Raises ValueError if a package has changed,
    and SystemExit if one cannot be had."""
    with conda_packages(machine, pins_of_python(machine)) as fetched:
        for package in sorted(fetched.iterdir()):
            for file in json.loads((package / "info/paths.json").read_text())["paths"]:
                if "prefix_placeholder" in file:
                    _settle(package / file["_path"], file["prefix_placeholder"].encode(), file["file_mode"])
            if (licences := package / "info/licenses").exists():  # the others have them in share/
                shutil.copytree(licences, folder / "share/licenses" / package.name)
            shutil.rmtree(package / "info")
            shutil.copytree(package, folder, symlinks=True, dirs_exist_ok=True)


@contextmanager
def conda_packages(machine: str, pins: Path) -> Iterator[Path]:
    """A folder with each package that the file names, unpacked under its name. Raises as ``get_python``."""
    with tempfile.TemporaryDirectory() as name:
        try:
            asyncio.run(_fetch(machine, [line.split() for line in pins.read_text().splitlines()], Path(name)))
        except ConnectionError as error:
            raise SystemExit(str(error)) from error
        yield Path(name)


async def _fetch(machine: str, pins: list[list[str]], folder: Path) -> None:
    channel, client = rattler.Channel("conda-forge"), Client.default_client()

    async def one(digest: str, name: str) -> None:
        try:
            packed = await download_bytes(client, f"{channel.base_url}{PLATFORMS[machine]}/{name}")
        except RuntimeError as error:
            raise ConnectionError(f"{name} cannot be fetched from {channel.name}: {error}") from error
        if hashlib.sha256(packed).hexdigest() != digest:
            raise ValueError(f"{name} is not the one that {PINS} names")
        with tempfile.NamedTemporaryFile(suffix=name) as file:
            file.write(packed)
            file.flush()
            extract(Path(file.name), folder / name.rsplit("-", 2)[0])

    await asyncio.gather(*(one(digest, name) for digest, name in pins))


def _settle(path: Path, built_in: bytes, mode: str) -> None:
    """Replaces the name of the folder that a program was built in. In a binary file, nothing moves."""

    def replaced(match: re.Match[bytes]) -> bytes:
        rest = match[1]
        return CERTIFICATES.get(rest, SETTINGS + rest).ljust(len(match[0]), b"\0")

    content = path.read_bytes()
    if mode == "binary":
        path.write_bytes(re.sub(re.escape(built_in) + rb"([^\0]*)", replaced, content))
    else:
        path.write_bytes(content.replace(built_in, SETTINGS))


def pip_options(machine: str) -> list[str]:
    """For binary packages of that kind. A few say they need a newer glibc than they do: ``tree.py`` looks into them."""
    platforms = (f"manylinux2014_{machine}", f"manylinux_2_28_{machine}")
    return ["--only-binary=:all:", f"--python-version={VERSION}", *(f"--platform={each}" for each in platforms)]


def get_packages(machine: str, folder: Path) -> None:
    """All others. Raises SystemExit, after pip has said why."""
    command = [sys.executable, "-m", "pip", "install", "--quiet", "--no-deps", "--no-compile", "--require-hashes"]
    command += ["--disable-pip-version-check", f"--target={folder}", f"--requirement={WHEELS}", *pip_options(machine)]
    if subprocess.run(command, check=False).returncode != 0:
        raise SystemExit(f"The packages in {WHEELS} cannot be fetched.")
