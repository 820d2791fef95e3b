"""Makes ``dist/pyconsul``: the whole program as one executable file, for any Linux with glibc 2.17 or later.

The file is a shell script with a Python and an archive behind it (``start.sh``). Its first run unpacks them
(``unpack.py``); all others only look whether they are there. docs/decisions/0017-one-file.md has the reasons.
"""

import argparse
import hashlib
import io
import re
import tempfile
import zipfile
from pathlib import Path

import tree
from fetch import HERE, LIBRARY, PLATFORMS

from pyconsul.version import VERSION

HEAD = 4096
"""Bytes of the script, filled up with empty lines."""

MAIN = f'import sys\n\nsys.argv[0] = sys._xoptions["pyconsul"]\n{tree.MAIN}'
"""The program is the file that was started."""

DYNAMIC = f"{LIBRARY}/lib-dynload"
FIRST_FILES = ("bin/python", "lib/libgcc_s.so.1", "lib/libzstd.so.1", f"{DYNAMIC}/_zstd.cpython-*.so")
"""What the first start needs before it can unpack the rest."""
FIRST_LIBRARY = f"{LIBRARY.replace('.', '')}.zip"
FIRST_MODULES = ("encodings/__init__.pyc", "encodings/aliases.pyc", "encodings/utf_8.pyc")
"""What no Python can do without."""


def first_library(folder: Path) -> bytes:
    """A zip file that Python finds beside its program."""
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w") as target:
        for module in FIRST_MODULES:
            target.writestr(zipfile.ZipInfo(module), (folder / LIBRARY / module).read_bytes())
    return packed.getvalue()


def one_file(folder: Path, tools: Path) -> bytes:
    first = {path.relative_to(folder).as_posix(): path for name in FIRST_FILES for path in folder.glob(name)}
    parts = {name: path.read_bytes() for name, path in first.items()}
    parts[FIRST_LIBRARY] = first_library(folder)
    parts["unpack.py"] = Path(__file__).with_name("unpack.py").read_bytes()
    (folder / "main.py").write_text(MAIN)
    (folder / "complete").touch()
    with tempfile.NamedTemporaryFile() as rest:
        tree.run_python(tools, Path(__file__).with_name("pack.py"), folder, rest.name, *first)
        behind = b"".join(parts.values()) + rest.read()
    lines, offset = [], HEAD
    for name, content in parts.items():
        lines.append(f'  part {offset + 1} {len(content)} >"$new/{name}" || exit')
        offset += len(content)
    values = {
        "NAME": f"{VERSION}-{hashlib.sha256(behind).hexdigest()[:16]}",
        "LIBRARY": LIBRARY,
        "PARTS": "\n".join(lines),
        "OFFSET": str(offset),
        "LENGTH": str(HEAD + len(behind)),
        "SIZE": str(sum(path.stat().st_size for path in folder.rglob("*")) // 1_000_000 + 1),
    }
    script = Path(__file__).with_name("start.sh").read_text()
    script = re.sub("|".join(values), lambda name: values[name[0]], script)
    if len(script) > HEAD:
        raise ValueError(f"start.sh has {len(script)} bytes, and there is room for {HEAD}")
    return script.encode().ljust(HEAD, b"\n") + behind


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("target", nargs="?", type=Path, default=tree.ROOT / "dist/pyconsul", help="the file to write")
    parser.add_argument("--machine", choices=PLATFORMS, default=HERE, help="the kind of processor it is for")
    options = parser.parse_args()
    with tree.made(options.machine) as (folder, tools):
        content = one_file(folder, tools)
    options.target.parent.mkdir(parents=True, exist_ok=True)
    options.target.write_bytes(content)
    options.target.chmod(0o755)
    print(f"{options.target}: {len(content) / 1e6:.1f} MB, for Linux on {options.machine}")


if __name__ == "__main__":
    main()
