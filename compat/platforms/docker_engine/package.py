"""Docker Engines of several ages, and an image for their containers."""

import os
import platform
import shutil
import tarfile
from pathlib import Path

import pytest

from compat import downloads
from tests.support import netns

SYSTEM_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
PROGRAMS = {
    "containerd": "containerd",
    "runc": "runc",
    "iptables": "iptables",
    "busybox": "busybox-static",
    "dnsmasq": "dnsmasq-base",
    "wg": "wireguard-tools",
    "wireguard-go": "wireguard-go",
}
"""What the tests need beside an engine, and Debian's packages with it."""


def reason_against() -> str | None:
    """Why no engine can run on this machine; None when it must work, so that every failure is a real one."""
    if platform.machine() != "x86_64":
        return f"the pinned engine is for x86_64, this machine is {platform.machine()}"
    missing = [package for program, package in PROGRAMS.items() if not shutil.which(program, path=SYSTEM_PATH)]
    if missing:
        return f"missing packages: {' '.join(missing)}"
    if b"/ld-linux" in busybox().read_bytes()[:4096]:
        return "busybox is not the static one (package busybox-static)"
    if not any(Path("/sys/fs/cgroup").iterdir()):
        return "no control groups are mounted"
    return netns.reason_against("vxlan id 1 dstport 4789")


def busybox() -> Path:
    return Path(str(shutil.which("busybox", path=SYSTEM_PATH)))


def fetched_engine(age: str) -> str:
    """PATH with the programs of one of ``downloads.ENGINES``. Skips the test where it cannot be had."""
    reason = reason_against()
    if reason:
        pytest.skip(f"no Docker Engine here: {reason}")
    folder = downloads.docker_engine(age)
    return os.pathsep.join([str(folder / "usr/sbin"), str(folder / "usr/bin"), SYSTEM_PATH])


def write_image(path: Path) -> None:
    """A root file system for ``docker import``."""
    with tarfile.open(path, "w") as image:
        image.add(busybox(), "bin/busybox")
        for name in ("sh", "sleep", "ping", "nslookup", "httpd", "wget"):
            link = tarfile.TarInfo(f"bin/{name}")
            link.type, link.linkname = tarfile.SYMTYPE, "busybox"
            image.addfile(link)
