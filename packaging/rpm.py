"""Makes ``dist/pyconsul-VERSION-BUILD.ARCHITECTURE.rpm``: as the package for Debian, for Red Hat, SUSE and others."""

import argparse
import shutil
import subprocess
import tempfile
from pathlib import Path

import package_scripts
from fetch import HERE, PLATFORMS
from root import AS_CONSUL, fill, fill_as_consul, version_and_build
from tree import ROOT

from pyconsul.version import CONSUL_API_VERSION

SPEC = """\
Name: pyconsul
Version: {version}
Release: {build}
Summary: Consul-compatible server for service discovery and key-value storage
License: MIT, and those in /usr/lib/pyconsul/licenses
AutoReqProv: no
Requires: glibc >= 2.17
Suggests: wireguard-tools

%description
Servers that hold a replicated key-value store with sessions and locks, know
which hosts are alive, and tell where services are.

pyconsul is independent of HashiCorp, the maker of Consul.

%files
/usr/bin/pyconsul
/usr/lib/pyconsul
/usr/lib/systemd/system/pyconsul.service
%dir /etc/pyconsul.d
"""
SPEC_AS_CONSUL = f"""\
Name: {AS_CONSUL}
Version: {{version}}
Release: {{build}}
Summary: pyconsul in the place of the package consul
License: MIT
BuildArch: noarch
AutoReqProv: no
Requires: pyconsul >= {{version}}, /usr/sbin/useradd
Provides: consul = {CONSUL_API_VERSION}
Conflicts: consul

%description
The command consul, and consul.service, which runs pyconsul as the user consul
with the configuration in /etc/consul.d.

%files
/usr/bin/consul
/usr/lib/systemd/system/consul.service
"""
"""No ``Obsoletes``: in a repository, that would replace Consul with the next update of every host."""
SETTINGS = {
    "__os_install_post": "%{nil}",  # it would change the programs
    "_build_id_links": "none",
    "_binary_payload": "w2.xzdio",  # which rpm understands since 2009
    "_buildhost": "localhost",
    "build_mtime_policy": "clamp_to_source_date_epoch",
    "use_source_date_epoch_as_buildtime": "1",
}


def sections_of(scripts: package_scripts.Scripts) -> str:
    """``%posttrans`` runs last, when a replaced package has been removed. In the others, ``$1`` counts the versions
    that stay."""
    on_removal = '[ "$1" = 0 ] || exit 0\n'
    texts = {
        "posttrans": scripts.after_installation,
        "preun": on_removal + scripts.before_removal,
        "postun": on_removal + package_scripts.AFTER_REMOVAL,
    }
    return "".join(
        f"\n%{name}\nset -e\n{(package_scripts.FUNCTIONS + text).replace('%', '%%')}" for name, text in texts.items()
    )


def main() -> None:
    """Raises FileNotFoundError where there is no rpmbuild."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("target", nargs="?", type=Path, default=ROOT / "dist", help="the folder to write it to")
    parser.add_argument("--machine", choices=PLATFORMS, default=HERE, help="the kind of processor it is for")
    parser.add_argument("--as-consul", action="store_true", help=f"make {AS_CONSUL}, which replaces Consul's package")
    options = parser.parse_args()
    version, build = version_and_build()
    with tempfile.TemporaryDirectory() as name:
        if options.as_consul:
            head, scripts = SPEC_AS_CONSUL, package_scripts.AS_CONSUL
            fill_as_consul(Path(name, "root"))
        else:
            head, scripts = SPEC, package_scripts.PYCONSUL
            fill(Path(name, "root"), options.machine)
        specification = Path(name, "pyconsul.spec")
        specification.write_text(head.format(version=version, build=build) + sections_of(scripts))
        settings = [f"--define={key} {value}" for key, value in {**SETTINGS, "_topdir": name}.items()]
        command = ["rpmbuild", "-bb", "--quiet", f"--target={options.machine}", f"--buildroot={name}/root", *settings]
        subprocess.run([*command, specification], check=True)
        [package] = Path(name).glob("RPMS/*/*.rpm")
        options.target.mkdir(parents=True, exist_ok=True)
        shutil.copy(package, options.target)
    print(f"{options.target / package.name}: {(options.target / package.name).stat().st_size / 1e6:.1f} MB")


if __name__ == "__main__":
    main()
