"""Makes ``dist/pyconsul_VERSION_ARCHITECTURE.deb``: the program with its own Python, for any Debian and Ubuntu."""

from __future__ import annotations

import argparse
import os
import subprocess
import tempfile
from pathlib import Path

from fetch import HERE
from root import AFTER_INSTALLATION, fill, version_and_build
from tree import ROOT

ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}

CONTROL = """\
Package: pyconsul
Version: {version}-{build}
Architecture: {architecture}
Maintainer: The pyconsul developers <pyconsul@localhost>
Installed-Size: {size}
Depends: libc6 (>= 2.17)
Recommends: ca-certificates
Section: net
Priority: optional
Description: Consul-compatible server for service discovery and key-value storage
 Servers that hold a replicated key-value store with sessions and locks, know
 which hosts are alive, and tell where services are.
"""
BEFORE_REMOVAL = 'if [ "$1" = remove ] && [ -d /run/systemd/system ]; then systemctl disable --now pyconsul; fi\n'
LICENCES = "\nThose of Python and of the libraries in this package are in /usr/lib/pyconsul/licenses.\n"


def main() -> None:
    """Raises FileNotFoundError where there is no dpkg."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("target", nargs="?", type=Path, default=ROOT / "dist", help="the folder to write it to")
    parser.add_argument("--machine", choices=ARCHITECTURES, default=HERE, help="the kind of processor it is for")
    options = parser.parse_args()
    os.umask(0o022)  # dpkg-deb wants it
    version, build = version_and_build()
    architecture = ARCHITECTURES[options.machine]
    package = options.target / f"pyconsul_{version}_{architecture}.deb"
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name, "package")
        fill(folder, options.machine)
        size = sum(file.stat().st_size for file in folder.rglob("*")) // 1024
        (folder / "usr/share/doc/pyconsul").mkdir(parents=True)
        (folder / "usr/share/doc/pyconsul/copyright").write_text((ROOT / "LICENSE").read_text() + LICENCES)
        (folder / "DEBIAN").mkdir()
        control = CONTROL.format(version=version, build=build, architecture=architecture, size=size)
        (folder / "DEBIAN/control").write_text(control)
        for script, text in (("postinst", AFTER_INSTALLATION), ("prerm", BEFORE_REMOVAL)):
            (folder / "DEBIAN" / script).write_text(f"#!/bin/sh\nset -e\n{text}")
            (folder / "DEBIAN" / script).chmod(0o755)
        options.target.mkdir(parents=True, exist_ok=True)
        command = ["dpkg-deb", "-Zxz", "-z1", "--root-owner-group", "--build", folder, package]
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
    print(f"{package}: {package.stat().st_size / 1e6:.1f} MB")


if __name__ == "__main__":
    main()
