"""A stand-in for Alpine's ``apk``, so that Dockerfiles written for Consul's Alpine-based image still build.

It installs and removes nothing. ``apk add`` succeeds if the image already has the programs of all requested packages,
in versions that meet the request.
"""

import getopt
import os
import re
import sys
from collections.abc import Sequence
from pathlib import Path

from pyconsul_cli.command import CommandError

PRESENT = {
    "bash": ("bash", "bin/bash"),
    "busybox": ("busybox", "bin/busybox"),
    "ca-certificates": ("ca-certificates", "sbin/update-ca-certificates"),
    "ca-certificates-bundle": ("ca-certificates", "etc/ssl/certs/ca-certificates.crt"),
    "curl": ("curl", "bin/curl"),
    "dumb-init": ("dumb-init", "bin/dumb-init"),
    "flock": ("util-linux", "bin/flock"),
    "gcompat": ("libc6", "bin/getent"),
    "gnupg": ("gpg", "bin/gpg"),
    "gpg": ("gpg", "bin/gpg"),
    "gpg-agent": ("gpg-agent", "bin/gpg-agent"),
    "ip6tables": ("iptables", "sbin/ip6tables"),
    "iptables": ("iptables", "sbin/iptables"),
    "iputils": ("iputils-ping", "bin/ping"),
    "iputils-ping": ("iputils-ping", "bin/ping"),
    "jq": ("jq", "bin/jq"),
    "libc6-compat": ("libc6", "bin/getent"),
    "libcap": ("libcap2-bin", "sbin/setcap"),
    "libcap-utils": ("libcap2-bin", "sbin/setcap"),
    "netcat-openbsd": ("netcat-openbsd", "bin/nc"),
    "openssl": ("openssl", "bin/openssl"),
    "su-exec": ("", "sbin/su-exec"),
    "tzdata": ("tzdata", "usr/share/zoneinfo"),
    "wget": ("wget", "bin/wget"),
    **{name: ("busybox", f"bin/{name}") for name in ("bzip2", "gzip", "tar", "unzip")},
}
"""The Alpine packages whose programs the image has.

Each maps to the Debian package that takes its place, if any, and to a file that must exist in the image.
"""
IN_PART = (
    "bind-tools",
    "coreutils",
    "findutils",
    "gawk",
    "grep",
    "iproute2",
    "net-tools",
    "procps",
    "sed",
    "util-linux",
)
"""The Alpine packages of which the image has only some programs and options, mostly from BusyBox.

They are refused: Alpine includes BusyBox too, so a Dockerfile that asks for them needs more than BusyBox offers.
"""

STATUS = "var/lib/dpkg/status.d"
REMEDY = (
    "This is pyconsul's image, which has no package manager. COPY the programs into it, or build on Debian, use "
    "apt-get, and COPY /usr/lib/pyconsul, /usr/bin/pyconsul and /usr/bin/consul from this image. A Dockerfile that "
    'also keeps the entry point is in docs/operate/image.md, "Building on the image".'
)
WITHOUT_EFFECT = {
    "update": "this image has no package index, so nothing was updated",
    "upgrade": "nothing was upgraded: only a newer image of pyconsul has newer tools",
    "del": "nothing was removed: the image's tools stay unless you delete their files",
    "cache": "this image has no package cache",
}

_SHORT_OPTIONS = "aefilqrsuvUt:X:"
_LONG_OPTIONS = (
    *("allow-untrusted", "available", "clean-protected", "force", "force-broken-world", "force-overwrite"),
    *("force-refresh", "installed", "latest", "no-cache", "no-check-certificate", "no-interactive", "no-network"),
    *("no-progress", "no-scripts", "print-arch", "progress", "purge", "quiet", "rdepends", "simulate", "update-cache"),
    *("upgrade", "verbose", "cache-dir=", "cache-max-age=", "keys-dir=", "repositories-file=", "repository="),
    *("timeout=", "virtual=", "wait="),
)
_REQUEST = re.compile(r"([^@<>=~]+)(?:@[^<>=~]+)?(?:([<>=~]+)(.+))?", re.DOTALL)
"""A package requirement: ``NAME``, an optional ``@REPOSITORY``, and an optional operator and version."""


def main(words: Sequence[str], root: Path = Path("/")) -> int:
    try:
        return _run(words, root)
    except (CommandError, getopt.GetoptError) as error:
        _say(f"{error}\n{REMEDY}")
        return 1


def _say(text: str) -> None:
    print(f"apk: {text}", file=sys.stderr)


def _run(words: Sequence[str], root: Path) -> int:
    pairs, arguments = getopt.gnu_getopt(list(words), _SHORT_OPTIONS, list(_LONG_OPTIONS))
    options = {name for name, _ in pairs}
    command, *requests = arguments or [""]
    if "--print-arch" in options:
        print(os.uname().machine)
    elif command in WITHOUT_EFFECT:
        _say(WITHOUT_EFFECT[command])
    elif command == "add":
        _add(requests, root)
    elif command == "info" and (not requests or options & {"-e", "--installed"}):
        found = [request for request in requests or sorted(PRESENT) if not _obstacle(request, root)]
        sys.stdout.writelines(f"{request}\n" for request in found)
        return int(len(found) < len(requests))
    else:
        raise CommandError(f"the commands here are only: add, info, info -e, {', '.join(WITHOUT_EFFECT)}")
    return 0


def _add(requests: Sequence[str], root: Path) -> None:
    if problems := [f"\n  {request}: {why}" for request in requests if (why := _obstacle(request, root))]:
        raise CommandError(f"cannot install these packages:{''.join(problems)}")
    for request in requests:
        name = _parse(request)[0]
        _say(f"nothing was installed for {name}: the image has {_describe(PRESENT[name][0], root)} in its place")


def _parse(request: str) -> tuple[str, ...]:
    """Splits a package requirement such as ``curl>=8.1`` into name, operator and version."""
    found = _REQUEST.fullmatch(request)
    return found.groups("") if found else (request, "", "")


def _obstacle(request: str, root: Path) -> str:
    """Returns the reason why the image does not satisfy a package requirement, or "" if it does."""
    name, operator, wanted = _parse(request)
    if name in IN_PART:
        return "the image has only some of its programs and options. If those of BusyBox do, leave it out"
    if name not in PRESENT or not (root / PRESENT[name][1]).exists():
        return "it is not in the image"
    package = PRESENT[name][0]
    if operator and not (package and _satisfies(_version(package, root), operator, wanted)):
        return f"the image has {_describe(package, root)}. If that does, ask for {name} without a version"
    return ""


def _describe(package: str, root: Path) -> str:
    return f"Debian's {package} {_version(package, root)}" if package else "a program of its own"


def _version(package: str, root: Path) -> str:
    """Returns the upstream version of an installed Debian package, without Debian's epoch and revision."""
    found = re.search(r"^Version: (?:\d+:)?([\w.]+)", (root / STATUS / package).read_text(), re.MULTILINE)
    if found is None:
        raise CommandError(f"/{STATUS}/{package} has no version")
    return found[1]


def _satisfies(version: str, operator: str, wanted: str) -> bool:
    """Returns whether ``version`` meets the apk constraint that ``operator`` and ``wanted`` form.

    Alpine's revision, such as ``-r5``, is ignored. The operator ``~`` accepts every version that begins with the
    components of ``wanted``: ``~8.1`` accepts 8.1.2, but not 8.10.
    """
    have, want = (
        [part.zfill(20) for part in re.findall(r"\d+|[a-z]+", text.partition("-r")[0])] for text in (version, wanted)
    )
    results = {"=": have == want, "<": have < want, ">": have > want, "~": have[: len(want)] == want}
    return any(results[sign] for sign in operator)
