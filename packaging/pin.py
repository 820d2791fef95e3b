"""Renews ``pins/``: the newest versions, today, of all packages that the program and its image are made of.

It needs apt and Debian's keys. Build the program after that, and run its tests.
"""

import asyncio
import json
import os
import re
import subprocess
import tempfile
import tomllib
from pathlib import Path

import debian
import notices
import pip
import rattler
import system
from fetch import HERE, PLATFORMS, VERSION, WHEELS, get_python, pins_of_python, pip_options

ROOT = Path(__file__).resolve().parent.parent

BUNDLED_EXTRAS = ("aws", "docker-network", "k8s", "s3", "sync")

DEBIAN_KEYS = "/usr/share/keyrings/debian-archive-keyring.gpg"

LIBRARIES = {
    "bzip2",
    "libexpat",
    "libffi",
    "libgcc",
    "liblzma",
    "libmpdec",
    "libsqlite",
    "libstdcxx",
    "libzlib",
    "openssl",
    "zstd",
}
"""Those that our modules load, of all that conda's Python asks for."""


def _there(name: str, version: str) -> rattler.GenericVirtualPackage:
    return rattler.GenericVirtualPackage(rattler.PackageName(name), rattler.Version(version), rattler.BuildString("0"))


def pin_python(machine: str) -> None:
    solved = rattler.solve(
        [rattler.Channel("conda-forge")],
        [f"python {VERSION}.*", *LIBRARIES],
        platforms=[PLATFORMS[machine], "noarch"],
        virtual_packages=[_there("__glibc", "2.17"), _there("__unix", "0")],
    )
    found = {
        each.file_name: each.sha256 for each in asyncio.run(solved) if each.name.normalized in LIBRARIES | {"python"}
    }
    pins_of_python(machine).write_text("".join(f"{found[name].hex()}  {name}\n" for name in sorted(found)))


def pin_notices() -> None:
    """These are only read, so they need not fit together."""
    channels, platforms = [rattler.Channel("conda-forge")], [PLATFORMS[notices.MACHINE]]
    [records] = asyncio.run(rattler.Gateway().query(channels, platforms, list(notices.LINKED), recursive=False))
    ordered = sorted(records, key=lambda each: (each.version, each.build_number, each.file_name))
    newest = {each.name.normalized: f"{each.sha256.hex()}  {each.file_name}\n" for each in ordered}
    notices.NOTICES.write_text("".join(newest[name] for name in sorted(newest)))


def pin_packages() -> None:
    """Python itself is asked, since some packages need others only in certain versions of it."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    extras = project["optional-dependencies"]
    needed = [*project["dependencies"], *(each for name in BUNDLED_EXTRAS for each in extras[name])]
    hashes: dict[str, set[str]] = {}
    with tempfile.TemporaryDirectory() as name:
        get_python(HERE, Path(name))
        for machine in PLATFORMS:
            command = [f"{name}/bin/python{VERSION}", "-m", "pip", "install", "--dry-run", "--quiet", "--report=-"]
            command += [f"--target={name}/none", *pip_options(machine), *needed]
            environment = {**os.environ, "PYTHONPATH": str(Path(pip.__file__).parents[1])}
            report = subprocess.run(command, env=environment, stdout=subprocess.PIPE, check=True).stdout
            for package in json.loads(report)["install"]:
                named = f"{package['metadata']['name']}=={package['metadata']['version']}"
                hashes.setdefault(named, set()).add(package["download_info"]["archive_info"]["hashes"]["sha256"])
    lines = (
        " \\\n    ".join([named, *(f"--hash=sha256:{each}" for each in sorted(hashes[named]))]) for named in hashes
    )
    WHEELS.write_text("".join(f"{line}\n" for line in sorted(lines, key=str.lower)))


def _debian_index(machine: str) -> dict[str, dict[str, str]]:
    """The fields of each package, as apt has checked them by Debian's signature. The machine's own apt is untouched."""
    with tempfile.TemporaryDirectory() as name:
        Path(name, "sources.list").write_text(f"deb [signed-by={DEBIAN_KEYS}] {debian.mirror()} {debian.SUITE} main\n")
        Path(name, "lists").mkdir()
        settings = {
            "APT::Architecture": debian.ARCHITECTURES[machine],
            "APT::Architectures": debian.ARCHITECTURES[machine],
            "APT::Sandbox::User": "root",
            "Acquire::IndexTargets::deb::DEP-11::DefaultEnabled": "false",
            "Acquire::Languages": "none",
            "Dir::Cache": name,
            "Dir::Etc::SourceList": f"{name}/sources.list",
            "Dir::Etc::SourceParts": os.devnull,
            "Dir::State::Lists": f"{name}/lists",
            "Dir::State::Status": os.devnull,
        }
        options = [f"-o{key}={value}" for key, value in settings.items()]
        subprocess.run(["apt-get", "-qq", "--error-on=any", *options, "update"], check=True)
        index = subprocess.run(["apt-cache", *options, "dumpavail"], stdout=subprocess.PIPE, text=True, check=True)
    packages = (dict(re.findall(r"^(\S+): (.*)", text, re.MULTILINE)) for text in index.stdout.strip().split("\n\n"))
    return {fields["Package"]: fields for fields in packages}


def pin_system(machine: str) -> None:
    """Of what the packages depend on, only libraries: all else is for their installation."""
    index, names = _debian_index(machine), list(system.PACKAGES)
    for name in names:
        if name in system.ONLY_GLIBC:
            continue
        needed = f"{index[name].get('Pre-Depends', '')},{index[name].get('Depends', '')}"
        for library in re.findall(r"(?:^|,) ?((?:z?lib|gcc-)[\w.+-]+)", needed):
            if library not in names:
                names.append(library)
    lines = (f"{index[name]['SHA256']}  {index[name]['Filename']}\n" for name in sorted(names))
    debian.pins_of_system(machine).write_text("".join(lines))


if __name__ == "__main__":
    for machine in PLATFORMS:
        pin_python(machine)
        pin_system(machine)
    pin_packages()
    pin_notices()
