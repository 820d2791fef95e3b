"""The container image's files beside the program: glibc, BusyBox, and the tools that Consul's image has."""

import fnmatch
import os
import re
import shutil
import struct
from pathlib import Path

import debian

WHOLE = ("*",)
PACKAGES = {
    "base-files": ("usr/share/common-licenses/*", "*/os-release", "etc/debian_version"),
    "bash": ("bin/bash",),
    "busybox": ("bin/busybox",),
    "busybox-static": ("bin/busybox",),
    "ca-certificates": WHOLE,
    "coreutils": tuple(
        f"usr/bin/{name}" for name in ("cksum", "comm", "install", "nice", "nohup", "printenv", "split")
    ),
    "curl": WHOLE,
    "dirmngr": ("usr/bin/dirmngr", "usr/share/gnupg/*"),
    "dumb-init": WHOLE,
    "findutils": ("usr/bin/find",),
    "gpg": ("usr/bin/gpg",),
    "gpg-agent": ("usr/bin/gpg-agent",),
    "gpgconf": ("usr/bin/*",),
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
    "util-linux": ("usr/bin/flock",),
    "wget": ("usr/bin/wget",),
}
"""Which files are taken of each. The libraries that they need are pinned with them, and taken whole.

Debian's BusyBox lacks options that Alpine's has: ``nc -z``, ``wget -T``, ``netstat -p``, ``find -delete``. It also
lacks whole commands, such as ``nohup``.
"""
ONLY_GLIBC = {"util-linux"}
"""The files that are taken of these packages need none of the package's other libraries."""
RENAMED = {
    ("busybox-static", "bin/busybox"): "bin/busybox.static",
    ("wget", "usr/bin/wget"): "usr/bin/wget.gnu",
}
"""Only the static BusyBox has ``su`` and cron. It cannot replace the other: its shell prefers its own commands to
those on the PATH."""

_REVISION_2, _CAP_NET_RAW = 0x02000000, 13
CAPABILITIES = {"usr/bin/ping": struct.pack("<5I", _REVISION_2, 1 << _CAP_NET_RAW, 0, 0, 0)}
"""Permitted, but not effective: ``ping`` raises it by itself. Linux refuses to start a program with an effective
capability that the container has dropped."""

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
    "usr/bin/crontab": "busybox.static",
    "usr/bin/nologin": "busybox",
    "usr/bin/su": "busybox.static",
    "usr/libexec/crond": "/bin/busybox.static",
    "usr/sbin/nologin": "/bin/busybox",
    "var/lock": "/run/lock",
    "var/run": "/run",
    "var/spool/cron/crontabs": "/etc/crontabs",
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
CROND = b"""\
#!/bin/bash
# Debian builds BusyBox without the option -d LEVEL, which logs to stderr.
options=()
while getopts fbSl:d:L:c: name; do
  case $name in
    d) options+=(-l "$OPTARG" -L /dev/stderr) ;;
    [lLc]) options+=("-$name" "$OPTARG") ;;
    *) options+=("-$name") ;;
  esac
done
exec -a crond /usr/libexec/crond "${options[@]}"
"""
PERIODS = {
    "15min": "*/15 * * * *",
    "hourly": "0 * * * *",
    "daily": "0 2 * * *",
    "weekly": "0 3 * * 6",
    "monthly": "0 5 1 * *",
}
"""When ``crond`` runs the scripts in each folder of /etc/periodic, as on Alpine."""


def fill(root: Path, machine: str) -> None:
    for name in ("bin", "sbin", "lib", "lib64"):
        (root / "usr" / name).mkdir(parents=True, exist_ok=True)
        (root / name).symlink_to(f"usr/{name}")
    for name, package in debian.get_system(machine).items():
        _unpack(root, name, package)
        with debian.part(package, "control") as control:  # where scanners look for the versions
            write(root / "var/lib/dpkg/status.d" / name, control.extractfile("./control").read())
    for name, target in LINKS.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).symlink_to(target)
    write(root / "usr/bin/wget", WGET, 0o755)
    write(root / "usr/sbin/crond", CROND, 0o755)
    for applet in _applets((root / "bin/busybox").read_bytes()):
        if not any(os.path.lexists(root / folder / applet) for folder in ("bin", "sbin")):
            (root / "bin" / applet).symlink_to("busybox")
    _add_alpines_paths(root)
    _trust_authorities(root)
    write(root / "etc/nsswitch.conf", b"passwd: files\ngroup: files\nhosts: files dns\n")


def write(path: Path, content: bytes, mode: int = 0o644) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)
    path.chmod(mode)


def _add_alpines_paths(root: Path) -> None:
    """Those that Dockerfiles for Consul's image write to, or clean up."""
    for name in ("var/cache/apk", *(f"etc/periodic/{period}" for period in PERIODS)):
        (root / name).mkdir(parents=True)
    jobs = "".join(f"{times} run-parts /etc/periodic/{period}\n" for period, times in PERIODS.items())
    write(root / "etc/crontabs/root", jobs.encode(), 0o600)
    write(root / "etc/apk/repositories", b"# This file has no effect: apk installs nothing in this image.\n")


def _unpack(root: Path, package_name: str, package: bytes) -> None:
    wanted = PACKAGES.get(package_name, WHOLE)

    def is_among(name: str, patterns: tuple[str, ...]) -> bool:
        return any(fnmatch.fnmatchcase(name, pattern) for pattern in patterns)

    with debian.part(package, "data") as data:
        for member in data:
            name = member.name.removeprefix("./")
            if not (LICENCE.fullmatch(name) or (is_among(name, wanted) and not is_among(name, UNUSED))):
                continue
            path = root / RENAMED.get((package_name, name), name)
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
