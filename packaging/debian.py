"""Gets the packages of Debian that the container image has, by the names and hashes in ``pins/``.

They are read as archives: nothing is installed, and none of their programs runs.
"""

import hashlib
import io
import os
import re
import shutil
import subprocess
import tarfile
import tempfile
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from fetch import PINS

SUITE = "bookworm"
"""It has had its last point release, so no package leaves its mirrors (docs/decisions/0020-container-image.md)."""
ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}

APT_HELPER = Path("/usr/lib/apt/apt-helper")
DOWNLOAD_SECONDS = 120


def pins_of_system(machine: str) -> Path:
    return PINS / f"debian-{ARCHITECTURES[machine]}.txt"


def mirror() -> str:
    """The URL that the variable DEBIAN_MIRROR has, else the one that apt uses here. Raises SystemExit without one."""
    if given := os.environ.get("DEBIAN_MIRROR"):
        return given.rstrip("/")
    if shutil.which("apt-get"):
        command = ["apt-get", "indextargets", "--no-release-info", "--format", "$(REPO_URI)"]
        known = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False).stdout.split()
        for url in known:
            if re.fullmatch(r"https?://[^/]+/debian/", url):
                return url.rstrip("/")
    raise SystemExit("No mirror of Debian is known here: set DEBIAN_MIRROR to the URL of one, which ends in /debian")


def get_system(machine: str) -> dict[str, bytes]:
    """The packages, by name. Raises ValueError if one has changed, and SystemExit if one cannot be had."""
    base = mirror()
    pins = [line.split() for line in pins_of_system(machine).read_text().splitlines()]
    with ThreadPoolExecutor(8) as pool:
        packages = pool.map(lambda pin: _download(base, *pin), pins)
        return {Path(path).name.split("_")[0]: package for (_, path), package in zip(pins, packages, strict=True)}


def _download(base: str, digest: str, path: str) -> bytes:
    try:
        package = _read_url(f"{base}/{path}")
    except OSError as error:
        raise SystemExit(f"{path} cannot be fetched: {error}\nDEBIAN_MIRROR may name another mirror.") from error
    if hashlib.sha256(package).hexdigest() != digest:
        raise ValueError(f"{path} is not the one that {PINS} names")
    return package


def _read_url(url: str) -> bytes:
    """By apt where there is one, for its proxies and credentials."""
    if not APT_HELPER.exists():
        with urllib.request.urlopen(url, timeout=DOWNLOAD_SECONDS) as response:
            return response.read()
    with tempfile.TemporaryDirectory() as name:
        command = [APT_HELPER, "-oAcquire::Retries=3", "download-file", url, f"{name}/package"]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise ConnectionError(done.stderr.strip())
        return Path(name, "package").read_bytes()


def part(package: bytes, name: str) -> tarfile.TarFile:
    """``control`` or ``data``. A package is an archive of ar: each member has a header of 60 bytes."""
    at = len(b"!<arch>\n")
    while at < len(package):
        size = int(package[at + 48 : at + 58])
        if package.startswith(f"{name}.tar".encode(), at):
            return tarfile.open(fileobj=io.BytesIO(package[at + 60 : at + 60 + size]))
        at += 60 + size + size % 2
    raise ValueError(f"a package has no {name}")
