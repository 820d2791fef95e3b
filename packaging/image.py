"""Makes ``dist/pyconsul-image.tar``: the container image, for ``docker load`` and ``podman load``.

It needs no engine, no registry of images and no root. docs/decisions/0020-container-image.md has the reasons.
"""

import argparse
import hashlib
import io
import json
import os
import tarfile
import tempfile
from collections.abc import Iterable
from pathlib import Path

import root
import system
import tree
from debian import ARCHITECTURES
from fetch import HERE, get_python

from pyconsul.version import VERSION

TAGS = ("pyconsul:latest", f"pyconsul:{VERSION}")

CONSUL, PYCONSUL = (100, 1000), (8500, 8500)
"""User and group: as in Consul's image, and as in ours before 0.3.0."""
PASSWD = """\
root:x:0:0:root:/root:/bin/sh
consul:x:{}:{}::/home/consul:/bin/false
pyconsul:x:{}:{}::/home/pyconsul:/bin/false
nobody:x:65534:65534::/:/bin/false
""".format(*CONSUL, *PYCONSUL)
GROUP = f"root:x:0:\nconsul:x:{CONSUL[1]}:consul\npyconsul:x:{PYCONSUL[1]}:\nnogroup:x:65534:\n"

FOR_ALL = 0o1777
FOLDERS = {
    "consul": (0o755, CONSUL),
    "consul/config": (0o755, CONSUL),
    "consul/data": (FOR_ALL, CONSUL),
    "data": (FOR_ALL, PYCONSUL),
    "home/consul": (0o755, CONSUL),
    "home/pyconsul": (0o755, PYCONSUL),
    "root": (0o700, (0, 0)),
    "run/lock": (FOR_ALL, (0, 0)),
    "tmp": (FOR_ALL, (0, 0)),
    "var/tmp": (FOR_ALL, (0, 0)),
    **dict.fromkeys(("mnt", "opt", "run", "srv", "var/log", "usr/local/share/ca-certificates"), (0o755, (0, 0))),
}
"""Mode and owner. A new volume gets those of its folder, so any user can keep data there."""

SCRIPT = f"""\
#!/{root.PROGRAM}/bin/python -IS
import sys

from pyconsul_cli.container.{{0}} import {{1}}
from pyconsul_cli.own_process import restore_environment

restore_environment()
raise SystemExit({{1}}(sys.argv[1:]))
"""
SCRIPTS = {
    "usr/local/bin/docker-entrypoint.sh": Path(__file__).with_name("docker-entrypoint.sh").read_text(),
    "usr/libexec/pyconsul-entry-point": SCRIPT.format("entry_point", "main"),
    "usr/local/bin/docker-healthcheck": SCRIPT.format("health", "main"),
    "usr/sbin/su-exec": SCRIPT.format("users", "su_exec"),
    "usr/sbin/apk": SCRIPT.format("apk", "main"),
    **{
        f"usr/sbin/{name}": SCRIPT.format("accounts", "main") for name in ("adduser", "addgroup", "deluser", "delgroup")
    },
}

CAPABILITY_ATTRIBUTE = "security.capability"
COMPRESS = "import gzip, sys; open(sys.argv[2], 'wb').write(gzip.compress(open(sys.argv[1], 'rb').read(), 6))"


def fill(folder: Path, machine: str) -> None:
    """All files of the image, but not their owners and capabilities."""
    root.fill(folder, machine)
    system.fill(folder, machine)
    (folder / "usr/bin/consul").symlink_to("pyconsul")
    system.write(folder / "etc/passwd", PASSWD.encode())
    system.write(folder / "etc/group", GROUP.encode())
    for name, text in SCRIPTS.items():
        system.write(folder / name, text.encode(), 0o755)
    for name, (mode, _) in FOLDERS.items():
        (folder / name).mkdir(parents=True, exist_ok=True)
        (folder / name).chmod(mode)


def settings() -> dict[str, object]:
    """Those of the Dockerfile's last stage. Raises ValueError for an instruction that is not known here."""
    found: dict[str, object] = {}
    for line in (tree.ROOT / "Dockerfile").read_text().partition("\nFROM scratch\n")[2].splitlines():
        instruction, _, rest = line.partition(" ")
        if instruction == "ENV":
            found["Env"] = rest.split()
        elif instruction in ("VOLUME", "EXPOSE"):
            found["Volumes" if instruction == "VOLUME" else "ExposedPorts"] = {word: {} for word in rest.split()}
        elif instruction == "ENTRYPOINT":
            found["Entrypoint"] = json.loads(rest)
        elif instruction == "HEALTHCHECK":
            options, _, command = rest.partition(" CMD ")
            pairs = (option.removesuffix("s").split("=") for option in options.split())
            durations = {name.title().replace("-", ""): int(seconds) * 10**9 for name, seconds in pairs}
            found["Healthcheck"] = {"Test": ["CMD", *json.loads(command)], **durations}
        elif instruction not in ("#", "COPY"):
            raise ValueError(f"the Dockerfile has {line!r}, which {__file__} does not know")
    return found


def layer(folder: Path, paths: Iterable[Path]) -> bytes:
    """Nothing in it tells when, where or by whom it was made."""
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w", format=tarfile.PAX_FORMAT) as archive:
        for path in sorted(paths):
            name = path.relative_to(folder).as_posix()
            member = archive.gettarinfo(path, name)
            member.uid, member.gid = FOLDERS[name][1] if name in FOLDERS else (0, 0)
            member.mtime, member.uname, member.gname = 0, "", ""
            if name in system.CAPABILITIES:
                value = system.CAPABILITIES[name].decode(errors="surrogateescape")
                member.pax_headers = {f"SCHILY.xattr.{CAPABILITY_ATTRIBUTE}": value}
            archive.addfile(member, io.BytesIO(path.read_bytes()) if member.isfile() else None)
    return packed.getvalue()


def compressed(content: bytes, python: Path) -> bytes:
    """By the pinned Python, since versions of zlib differ in what they write."""
    with tempfile.TemporaryDirectory() as name:
        Path(name, "plain").write_bytes(content)
        tree.run_python(python, "-c", COMPRESS, f"{name}/plain", f"{name}/packed")
        return Path(name, "packed").read_bytes()


def _digest(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()


def archive_files(layers: list[bytes], machine: str, python: Path) -> dict[str, bytes]:
    """As ``docker save`` writes them. No OCI layout, which podman would prefer, and which has no health check."""
    created = {"created": "1970-01-01T00:00:00Z"}
    rootfs = {"type": "layers", "diff_ids": [f"sha256:{_digest(each)}" for each in layers]}
    described = {"architecture": ARCHITECTURES[machine], "os": "linux", "config": settings(), "rootfs": rootfs}
    config = json.dumps({**described, **created, "history": [created for _ in layers]}).encode()
    files = {f"{_digest(each)}.tar.gz": compressed(each, python) for each in layers}
    manifest = {"Config": f"{_digest(config)}.json", "RepoTags": TAGS, "Layers": list(files)}
    return {**files, f"{_digest(config)}.json": config, "manifest.json": json.dumps([manifest]).encode()}


def write_archive(target: Path, machine: str) -> None:
    """The system is a layer of its own, which versions of pyconsul share."""
    with tempfile.TemporaryDirectory() as name:
        folder, python = Path(name, "image"), Path(name, "tools")
        fill(folder, machine)
        program = folder / root.PROGRAM
        if machine == HERE:
            python = program
        else:
            get_python(HERE, python)
        of_program = {program, *program.rglob("*")}
        layers = [layer(folder, {*folder.rglob("*")} - of_program), layer(folder, of_program)]
        files = archive_files(layers, machine, python)
    target.parent.mkdir(parents=True, exist_ok=True)
    with tarfile.open(target, "w", format=tarfile.USTAR_FORMAT) as archive:
        for name, content in files.items():
            member = tarfile.TarInfo(name)
            member.size = len(content)
            archive.addfile(member, io.BytesIO(content))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    default = tree.ROOT / "dist/pyconsul-image.tar"
    parser.add_argument("target", nargs="?", type=Path, default=default, help="the file to write")
    parser.add_argument("--machine", choices=ARCHITECTURES, default=HERE, help="the kind of processor it is for")
    parser.add_argument("--folder", type=Path, help="write its files there instead, for the Dockerfile; needs root")
    options = parser.parse_args()
    os.umask(0o022)
    if options.folder:
        fill(options.folder, options.machine)
        for name, (_, owner) in FOLDERS.items():
            os.chown(options.folder / name, *owner)
        for name, value in system.CAPABILITIES.items():
            os.setxattr(options.folder / name, CAPABILITY_ATTRIBUTE, value)
    else:
        write_archive(options.target, options.machine)
        print(f"{options.target}: {options.target.stat().st_size / 1e6:.1f} MB, for Linux on {options.machine}")


if __name__ == "__main__":
    main()
