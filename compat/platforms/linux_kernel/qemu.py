"""Boots Debian's kernel in QEMU, without KVM and without a way into any real network."""

import platform
import re
import shlex
import shutil
import socket
import struct
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from multiprocessing.connection import Connection
from pathlib import Path
from typing import NamedTuple

import pytest

from compat import downloads
from tests.support.paths import ROOT

PACKAGES = {"qemu-system-x86_64": "qemu-system-x86", "busybox": "busybox-static"}
MODULES = ("virtio_pci", "virtio_net", "9pnet_virtio", "9p", "bridge", "veth", "vxlan", "wireguard")
INIT = """#!/bin/busybox sh
set -e
/bin/busybox --install -s /bin
ln -s /bin /sbin
depmod
modprobe -a virtio_pci virtio_net 9pnet_virtio 9p
mount -t 9p -o ro,trans=virtio,cache=loose,msize=524288 files /files
for mount in proc:proc sysfs:sys devtmpfs:dev tmpfs:run; do mount -t "${mount%:*}" none "/files/${mount#*:}"; done
ln -s /proc/self/fd/0 /files/dev/stdin
chroot /files "$@"
"""
"""The first process. Its root stays the initramfs, where the kernel finds ``modprobe`` to load modules on demand."""
PCAP_HEADER_BYTES = 24
PCAP_RECORD = struct.Struct("<8xI4x")


class Guest(NamedTuple):
    """A running guest with two network cards, ``eth0`` and ``eth1``, which one cable joins.

    ``lines`` lead to its serial ports ``/dev/ttyS1`` and ``/dev/ttyS2``. ``capture`` is the cable's pcap file.
    """

    lines: list[Connection]
    capture: Path

    def frames(self) -> list[bytes]:
        """Returns all Ethernet frames that have passed the cable so far."""
        data, at, frames = self.capture.read_bytes(), PCAP_HEADER_BYTES, []
        while at + PCAP_RECORD.size <= len(data):
            (length,) = PCAP_RECORD.unpack_from(data, at)
            at += PCAP_RECORD.size + length
            frames.append(data[at - length : at])
        return frames


@contextmanager
def booted_guest(folder: Path, command: Sequence[str]) -> Iterator[Guest]:
    """Runs a command in the repository's root, in a guest that can read this machine's files, and write only /run."""
    if platform.machine() != "x86_64":
        pytest.skip(f"the guest runs this machine's programs, and is x86_64, but this is {platform.machine()}")
    if missing := [package for program, package in PACKAGES.items() if not shutil.which(program)]:
        pytest.skip(f"missing packages: {' '.join(missing)}")
    kernel, console, capture = downloads.debian_kernel(), folder / "console.log", folder / "cable.pcap"
    (image,) = kernel.glob("boot/vmlinuz-*")
    initramfs = write_initramfs(folder, kernel, ["/usr/bin/env", f"--chdir={ROOT}", *command])
    qemu = ["setpriv", "--pdeathsig=KILL", "qemu-system-x86_64", "-nodefaults", "-no-reboot", "-display", "none"]
    qemu += ["-accel", "tcg", "-m", "768", "-kernel", str(image), "-initrd", str(initramfs)]
    qemu += ["-append", "console=ttyS0 quiet panic=-1 mitigations=off", "-serial", f"file:{console}"]
    qemu += ["-virtfs", "local,path=/,mount_tag=files,readonly=on,security_model=none,multidevs=remap"]
    pairs = [socket.socketpair() for _ in range(2)]
    for number, (_, theirs) in enumerate(pairs):
        qemu += ["-chardev", f"socket,id=line{number},fd={theirs.fileno()}", "-serial", f"chardev:line{number}"]
        qemu += ["-netdev", f"hubport,id=card{number},hubid=0"]
        qemu += ["-device", f"virtio-net-pci,netdev=card{number},romfile="]
    qemu += ["-object", f"filter-dump,id=cable,netdev=card0,file={capture}"]
    with ExitStack() as stack:
        lines = [stack.enter_context(Connection(ours.detach())) for ours, _ in pairs]
        with pairs[0][1] as first, pairs[1][1] as second:
            process = subprocess.Popen(qemu, stdin=subprocess.DEVNULL, pass_fds=[first.fileno(), second.fileno()])
        try:
            yield Guest(lines, capture)
        finally:
            process.kill()
            process.wait()
            if console.exists():
                print(f"--- {console}", console.read_text(errors="replace"), sep="\n")


def write_initramfs(folder: Path, kernel: Path, command: Sequence[str]) -> Path:
    """Packs busybox, the kernel's MODULES, and a first process that runs the command. Returns the archive."""
    root, archive = folder / "initramfs", folder / "initramfs.cpio"
    (modules,) = kernel.glob("lib/modules/*")
    for name in ("bin", "files", modules.relative_to(kernel)):
        (root / name).mkdir(parents=True)
    for module in with_dependencies(modules, MODULES):
        shutil.copy(module, root / modules.relative_to(kernel))
    shutil.copy(str(shutil.which("busybox")), root / "bin")
    (root / "init").write_text(INIT.replace('"$@"', shlex.join(command)))
    (root / "init").chmod(0o755)
    names = "\n".join(str(path.relative_to(root)) for path in sorted(root.rglob("*")))
    with archive.open("wb") as output:
        pack = ["busybox", "cpio", "-o", "-H", "newc", "-R", "0:0"]
        subprocess.run(pack, cwd=root, input=names.encode(), stdout=output, check=True)
    return archive


def with_dependencies(modules: Path, names: Sequence[str]) -> set[Path]:
    """Returns the files of the named kernel modules, and of all that they need."""
    files = {path.stem.replace("-", "_"): path for path in modules.rglob("*.ko")}
    found, wanted = set(), list(names)
    while wanted:
        if (path := files[wanted.pop().replace("-", "_")]) not in found:
            found.add(path)
            (needed,) = re.findall(rb"\0depends=([\w,-]*)\0", path.read_bytes())
            wanted += filter(None, needed.decode().split(","))
    return found
