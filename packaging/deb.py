"""Makes ``dist/pyconsul_VERSION_ARCHITECTURE.deb``: the program with its own Python, for any Debian and Ubuntu."""

import argparse
import os
import subprocess
import tempfile
from pathlib import Path

import package_scripts
from debian import ARCHITECTURES
from fetch import HERE
from root import AS_CONSUL, fill, fill_as_consul, version_and_build
from tree import ROOT

from pyconsul.version import CONSUL_API_VERSION

CONTROL = """\
Package: {name}
Version: {version}-{build}
Architecture: {architecture}
Maintainer: {maintainer}
Installed-Size: {size}
Section: net
Priority: optional
"""
CONTROL_OF_PYCONSUL = """\
Depends: libc6 (>= 2.17)
Recommends: ca-certificates
Suggests: wireguard-tools, wireguard-go
Description: Consul-compatible server for service discovery and key-value storage
 Servers that hold a replicated key-value store with sessions and locks, know
 which hosts are alive, and tell where services are.
 .
 pyconsul is independent of HashiCorp, the maker of Consul.
"""
CONTROL_AS_CONSUL = f"""\
Depends: pyconsul (>= {{version}}), passwd
Provides: consul (= {CONSUL_API_VERSION})
Conflicts: consul
Replaces: consul
Description: pyconsul in the place of the package consul
 The command consul, and consul.service, which runs pyconsul as the user consul
 with the configuration in /etc/consul.d.
"""
LICENCES = "\nThose of Python and of the libraries in the package pyconsul are in /usr/lib/pyconsul/licenses.\n"


def maintainer() -> str:
    """Whoever builds the package, by the variables of Debian's own tools. The project has no address."""
    name, address = os.environ.get("DEBFULLNAME") or "The pyconsul developers", os.environ.get("DEBEMAIL")
    return address if address and "<" in address else f"{name} <{address}>" if address else name


def write_scripts(folder: Path, scripts: package_scripts.Scripts) -> None:
    for name, action, text in (
        ("postinst", "configure", scripts.after_installation),
        ("prerm", "remove", scripts.before_removal),
        ("postrm", "remove", package_scripts.AFTER_REMOVAL),
    ):
        (folder / name).write_text(
            f'#!/bin/sh\nset -e\n[ "$1" = {action} ] || exit 0\n{package_scripts.FUNCTIONS}{text}'
        )
        (folder / name).chmod(0o755)


def main() -> None:
    """Raises FileNotFoundError where there is no dpkg."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("target", nargs="?", type=Path, default=ROOT / "dist", help="the folder to write it to")
    parser.add_argument("--machine", choices=ARCHITECTURES, default=HERE, help="the kind of processor it is for")
    parser.add_argument("--as-consul", action="store_true", help=f"make {AS_CONSUL}, which replaces Consul's package")
    options = parser.parse_args()
    os.umask(0o022)  # dpkg-deb wants it
    version, build = version_and_build()
    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(temporary, "package")
        if options.as_consul:
            name, architecture, control, scripts = AS_CONSUL, "all", CONTROL_AS_CONSUL, package_scripts.AS_CONSUL
            fill_as_consul(folder)
        else:
            name, architecture = "pyconsul", ARCHITECTURES[options.machine]
            control, scripts = CONTROL_OF_PYCONSUL, package_scripts.PYCONSUL
            fill(folder, options.machine)
        size = sum(file.lstat().st_size for file in folder.rglob("*")) // 1024
        (folder / "usr/share/doc" / name).mkdir(parents=True)
        (folder / "usr/share/doc" / name / "copyright").write_text((ROOT / "LICENSE").read_text() + LICENCES)
        (folder / "DEBIAN").mkdir()
        control = (CONTROL + control).format(
            name=name, version=version, build=build, architecture=architecture, size=size, maintainer=maintainer()
        )
        (folder / "DEBIAN/control").write_text(control)
        write_scripts(folder / "DEBIAN", scripts)
        package = options.target / f"{name}_{version}_{architecture}.deb"
        options.target.mkdir(parents=True, exist_ok=True)
        command = ["dpkg-deb", "-Zxz", "-z1", "--root-owner-group", "--build", folder, package]
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
    print(f"{package}: {package.stat().st_size / 1e6:.1f} MB")


if __name__ == "__main__":
    main()
