"""Makes ``dist/pyconsul-VERSION-BUILD.ARCHITECTURE.rpm``: as the package for Debian, for Red Hat, SUSE and others."""

from __future__ import annotations

import argparse
import shutil
import subprocess
import tempfile
from pathlib import Path

from fetch import HERE, PLATFORMS
from root import AFTER_INSTALLATION, fill, version_and_build
from tree import ROOT

SPEC = """\
Name: pyconsul
Version: {version}
Release: {build}
Summary: Consul-compatible server for service discovery and key-value storage
License: MIT, and those in /usr/lib/pyconsul/licenses
AutoReqProv: no
Requires: glibc >= 2.17

%description
Servers that hold a replicated key-value store with sessions and locks, know
which hosts are alive, and tell where services are.

%files
/usr/bin/pyconsul
/usr/lib/pyconsul
/usr/lib/systemd/system/pyconsul.service
%dir /etc/pyconsul.d

%post
{after_installation}
%preun
if [ "$1" = 0 ] && [ -d /run/systemd/system ]; then systemctl disable --now pyconsul; fi
"""
SETTINGS = {
    "__os_install_post": "%{nil}",  # it would change the programs
    "_build_id_links": "none",
    "_binary_payload": "w2.xzdio",  # which rpm understands since 2009
    "_buildhost": "localhost",
    "build_mtime_policy": "clamp_to_source_date_epoch",
    "use_source_date_epoch_as_buildtime": "1",
}


def main() -> None:
    """Raises FileNotFoundError where there is no rpmbuild."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("target", nargs="?", type=Path, default=ROOT / "dist", help="the folder to write it to")
    parser.add_argument("--machine", choices=PLATFORMS, default=HERE, help="the kind of processor it is for")
    options = parser.parse_args()
    version, build = version_and_build()
    with tempfile.TemporaryDirectory() as name:
        fill(Path(name, "root"), options.machine)
        specification = Path(name, "pyconsul.spec")
        specification.write_text(SPEC.format(version=version, build=build, after_installation=AFTER_INSTALLATION))
        settings = [f"--define={key} {value}" for key, value in {**SETTINGS, "_topdir": name}.items()]
        command = ["rpmbuild", "-bb", "--quiet", f"--target={options.machine}", f"--buildroot={name}/root", *settings]
        subprocess.run([*command, specification], check=True)
        [package] = Path(name).glob("RPMS/*/*.rpm")
        options.target.mkdir(parents=True, exist_ok=True)
        shutil.copy(package, options.target)
    print(f"{options.target / package.name}: {(options.target / package.name).stat().st_size / 1e6:.1f} MB")


if __name__ == "__main__":
    main()
