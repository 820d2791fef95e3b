"""The container image's files beside the program: glibc, BusyBox, and the tools that Consul's image has."""

from __future__ import annotations

import fnmatch
import os
import re
import shutil
from pathlib import Path

import debian

WHOLE = ("*",)
PACKAGES = {
    "base-files": ("usr/share/common-licenses/*", "*/os-release", "etc/debian_version"),
    "bash": ("bin/bash",),
    "busybox": ("bin/busybox",),
    "ca-certificates": WHOLE,
    "coreutils": tuple(f"usr/bin/{name}" for name in ("comm", "install", "nice", "nohup", "printenv", "split")),
    "curl": WHOLE,
    "dumb-init": WHOLE,
    "findutils": ("usr/bin/find",),
    "iptables": WHOLE,
    "iputils-ping": WHOLE,
    "jq": WHOLE,
    "libc-bin": ("usr/bin/getent", "usr/lib/locale/*"),
    "libcap2-bin": WHOLE,
    "net-tools": ("bin/netstat",),
    "netbase": WHOLE,
    "netcat-openbsd": WHOLE,
    "openssl": WHOLE,
    "procps": ("usr/bin/pgrep", "usr/bin/pkill"),
    "tzdata": WHOLE,
    "wget": ("usr/bin/wget",),
}
"""Which files are taken of each. The libraries that they need are pinned with them, and taken whole.

Debian's BusyBox lacks options that Alpine's has: ``nc -z``, ``wget -T``, ``netstat -p``, ``find -delete``. It also
lacks whole commands, such as ``nohup``.
"""
UNUSED = (
    *(f"usr/share/{name}/*" for name in ("bash-completion", "bug", "doc", "gcc", "gdb", "info", "lintian", "locale")),
    *("usr/share/man/*", "usr/share/zsh/*", "usr/share/zoneinfo/right/*", "usr/share/zoneinfo/posix/*", "*/gconv/*"),
)
LICENCE = re.compile(r"usr/share/doc/[^/]+(/copyright)?")
"""The folder may be a link to that of another package."""

BUNDLE = "etc/ssl/certs/ca-certificates.crt"
LINKS = {
    "etc/localtime": "/usr/share/zoneinfo/Etc/UTC",
    "etc/pki/tls/cert.pem": f"/{BUNDLE}",
    "etc/ssl/cert.pem": f"/{BUNDLE}",
    "usr/bin/nc": "nc.openbsd",
    "var/run": "/run",
    **{
        f"usr/sbin/{family}{job}": "xtables-nft-multi"
        for family in ("iptables", "ip6tables")
        for job in ("", "-save", "-restore")
    },
}

WGET = b"""\
#!/bin/sh
# With --spider, BusyBox sends GET. GNU's wget would send HEAD, which Consul's API refuses.
spider=
for word; do
  shift
  if [ "$word" = --spider ]; then spider=--output-document=/dev/null; else set -- "$@" "$word"; fi
done
exec /usr/bin/wget.gnu $spider "$@"
"""


def fill(root: Path, machine: str) -> None:
    for name in ("bin", "sbin", "lib", "lib64"):
        (root / "usr" / name).mkdir(parents=True, exist_ok=True)
        (root / name).symlink_to(f"usr/{name}")
    for name, package in debian.get_system(machine).items():
        _unpack(root, package, PACKAGES.get(name, WHOLE))
        with debian.part(package, "control") as control:  # where scanners look for the versions
            write(root / "var/lib/dpkg/status.d" / name, control.extractfile("./control").read())
    for name, target in LINKS.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).symlink_to(target)
    for applet in _applets((root / "bin/busybox").read_bytes()):
        if not any(os.path.lexists(root / folder / applet) for folder in ("bin", "sbin")):
            (root / "bin" / applet).symlink_to("busybox")
    (root / "usr/bin/wget").rename(root / "usr/bin/wget.gnu")
    write(root / "usr/bin/wget", WGET, 0o755)
    _trust_authorities(root)
    write(root / "etc/nsswitch.conf", b"passwd: files\ngroup: files\nhosts: files dns\n")


def write(path: Path, content: bytes, mode: int = 0o644) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)
    path.chmod(mode)


def _unpack(root: Path, package: bytes, wanted: tuple[str, ...]) -> None:
    def is_among(name: str, patterns: tuple[str, ...]) -> bool:
        return any(fnmatch.fnmatchcase(name, pattern) for pattern in patterns)

    with debian.part(package, "data") as data:
        for member in data:
            name = member.name.removeprefix("./")
            if not (LICENCE.fullmatch(name) or (is_among(name, wanted) and not is_among(name, UNUSED))):
                continue
            path = root / name
            if not path.resolve().is_relative_to(root.resolve()):
                raise ValueError(f"{name} of a package is outside of the image")
            (path if member.isdir() else path.parent).mkdir(parents=True, exist_ok=True)
            if member.issym():
                path.symlink_to(_link_target(name, member.linkname))
            elif member.islnk():
                shutil.copy(root / member.linkname, path)
            elif member.isfile():
                write(path, data.extractfile(member).read(), member.mode & 0o755)


def _link_target(name: str, target: str) -> str:
    """A link that leaves its folder is made absolute, since /lib and its like are links themselves."""
    return os.path.normpath(f"/{name}/../{target}") if target.startswith("../") else target


def _applets(busybox: bytes) -> list[str]:
    """What ``busybox --list`` prints, which cannot be run when it is for another machine."""
    found = re.search(rb"\[\0\[\[\0(?:[\w.-]+\0)+?zcat\0", busybox)
    if found is None:
        raise ValueError("busybox has no list of its commands")
    return found[0].decode().split("\0")[:-1]


def _trust_authorities(root: Path) -> None:
    """As the installation of ca-certificates would; ``update-ca-certificates`` adds others later."""
    folder = root / "usr/share/ca-certificates"
    files = sorted(folder.glob("*/*.crt"))
    write(root / "etc/ca-certificates.conf", "".join(f"{file.relative_to(folder)}\n" for file in files).encode())
    write(root / BUNDLE, b"".join(file.read_bytes().rstrip() + b"\n" for file in files))
