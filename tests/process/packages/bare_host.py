"""A file system with a C library, a shell and basic commands: what a program needs beside that, it must bring along."""

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path

FOLDERS = ("bin", "usr/bin", "dev", "proc", "root", "tmp", "var/cache", "var/tmp")
ENTER = """
root=$1; shift
mount --rbind /dev "$root/dev"
mount -t tmpfs tmpfs "$root/dev/shm"
mount -t proc proc "$root/proc"
while [ "$1" != -- ]; do mount -t tmpfs -o "$2" tmpfs "$root$1"; shift 2; done
shift
exec chroot "$root" /bin/busybox env -i PATH=/usr/bin:/bin "$@"
"""
"""Of the machine, devices and processes can be seen."""


def reason_against() -> str | None:
    """Why there cannot be such a host here; None when it must work."""
    if os.geteuid() != 0:
        return "mounts and another root folder need root"
    busybox = shutil.which("busybox")
    if busybox is None or b"/ld-linux" in Path(busybox).read_bytes()[:4096]:
        return "missing package: busybox-static"
    if subprocess.run(["unshare", "--mount", "true"], check=False).returncode != 0:
        return "mounts are not allowed here"
    return None


class BareHost:
    def __init__(self, root: Path) -> None:
        self.root = root
        for folder in FOLDERS:
            (root / folder).mkdir(parents=True)
        shutil.copy(str(shutil.which("busybox")), root / "bin/busybox")
        subprocess.run(["chroot", root, "/bin/busybox", "--install", "-s", "/bin"], check=True)
        used = subprocess.run(["ldd", sys.executable], capture_output=True, text=True, check=True).stdout
        loader = re.search(r"(/\S+/ld-linux\S+)", used)
        library = re.search(r"libc\.so\.6 => (\S+)", used)
        assert loader and library, used
        for file in (loader[1], *map(str, Path(library[1]).parent.glob("lib*.so.[0-9]"))):
            if re.search(r"/(ld-linux|lib(c|dl|m|pthread|rt|util)\.so)", file):
                (root / file[1:]).parent.mkdir(parents=True, exist_ok=True)
                shutil.copy(file, root / file[1:])

    def command(self, *words: str, mounts: Mapping[str, str] | None = None) -> list[str]:
        """To run them there, with other file systems on some folders: given by their options."""
        others = [word for pair in (mounts or {}).items() for word in pair]
        return ["unshare", "--mount", "sh", "-euc", ENTER, "sh", str(self.root), *others, "--", *words]

    def run(self, *words: str, mounts: Mapping[str, str] | None = None) -> subprocess.CompletedProcess[str]:
        command = self.command(*words, mounts=mounts)
        return subprocess.run(command, capture_output=True, text=True, check=False)
