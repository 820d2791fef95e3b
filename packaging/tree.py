"""Makes the folder that all packages hold: pyconsul with a Python of its own, for Linux with glibc 2.17 or later.

``bin/python -I -S`` in it, with the script ``MAIN``, is the program. The same sources give the same bytes, wherever
they are.
"""

import re
import shutil
import struct
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import notices
from fetch import HERE, LIBRARY, PLATFORMS, VERSION, get_packages, get_python

ROOT = Path(__file__).resolve().parent.parent

UNUSED = (
    *("__phello__", "_pyrepl", "_sysconfig_*", "_sysconfigdata_[!_]*", "config-*", "curses", "dbm", "doctest.py"),
    *("ensurepip", "idlelib", "pdb.py", "pydoc.py", "pydoc_data", "site-packages", "test", "tkinter"),
    *(
        "turtle*",
        "venv",
        "wsgiref",
        "xmlrpc",
        "bin",
        "cffi",
        "pycparser",
        "tzdata",
        "_yaml",
        "yaml/_yaml.*",
        "multidict/_testcapi.*",
    ),
    *(f"lib-dynload/{name}.*" for name in ("_curses*", "_interp*", "_lsprof", "_remote_debugging")),
    *(f"lib-dynload/{name}.*" for name in ("_test*", "_tkinter", "_uuid", "_xxtest*", "readline", "xx*")),
)
"""Which modules pyconsul and its dependencies do without."""
NEVER_LOADED = shutil.ignore_patterns("__pycache__", "*.h", "*.orig", "*.p[xy][dix]", "*.rst", "*.typed")

SERVICES = {"ec2", "ecs", "s3", "signin", "sso", "sso-oidc", "sts"}
"""Of the hundreds that boto3 has data for: those of auto-join and of snapshots, and where credentials come from."""

NEWEST_GLIBC = 17
"""After the 2: that of CentOS 7."""

MAIN = "from pyconsul_cli.main import main\n\nraise SystemExit(main())\n"

COMPILE = ("-m", "compileall", "-q", "-f", "--invalidation-mode=unchecked-hash")
"""Unchecked: nobody changes the sources behind them."""


def run_python(folder: Path, *arguments: str | Path) -> None:
    """The Python in that folder, always in the same way: what it writes must be the same."""
    subprocess.run([folder / "bin/python", "-I", "-S", "-B", *arguments], cwd=folder, env={}, check=True)


@contextmanager
def made(machine: str = HERE) -> Iterator[tuple[Path, Path]]:
    """The folder, and one with a Python for this machine in it: the same, unless that one is for another machine.

    Raises ValueError when something in it would not run everywhere, and SystemExit where it cannot be made.
    """
    if sys.platform != "linux" or HERE not in PLATFORMS:
        raise SystemExit(f"This can be made on Linux only, on a processor of these kinds: {', '.join(PLATFORMS)}")
    with tempfile.TemporaryDirectory() as name:
        fetched, folder, tools = (Path(name, each) for each in ("fetched", "pyconsul", "tools"))
        get_python(machine, fetched)
        get_packages(machine, fetched / "packages")
        shutil.copytree(fetched / "share/licenses", folder / "licenses")
        notices.collect(fetched / "packages", ROOT, folder / "licenses")
        _take_packages(fetched / "packages", folder)
        _take_python(fetched, folder)
        shutil.rmtree(fetched)
        if machine == HERE:
            tools = folder
        else:
            get_python(HERE, tools)
        _compile(folder, tools)
        _take_pyconsul(folder, tools)
        let_everybody_run(folder, folder / "bin/python")
        yield folder, tools


def let_everybody_run(folder: Path, *programs: Path) -> None:
    """Whatever the umask was when its files were made."""
    for path in (folder, *folder.rglob("*")):
        path.chmod(0o755 if path.is_dir() or path in programs else 0o644)


def _take_packages(packages: Path, folder: Path) -> None:
    for information in packages.glob("*.dist-info"):
        shutil.rmtree(information)
    for data in (*(packages / "botocore/data").iterdir(), *(packages / "boto3/data").iterdir()):
        if data.is_dir() and data.name not in SERVICES:
            shutil.rmtree(data)
        elif data.is_dir():
            for old_version in sorted(data.iterdir())[:-1]:
                shutil.rmtree(old_version)
    shutil.copytree(packages, folder / LIBRARY, ignore=NEVER_LOADED)


def _take_python(fetched: Path, folder: Path) -> None:
    shutil.copytree(fetched / LIBRARY, folder / LIBRARY, ignore=NEVER_LOADED, dirs_exist_ok=True)
    for pattern in UNUSED:
        for path in list((folder / LIBRARY).glob(pattern)):
            shutil.rmtree(path) if path.is_dir() else path.unlink()
    (folder / "bin").mkdir()
    shutil.copy(fetched / f"bin/python{VERSION}", folder / "bin/python")
    for program in (folder / "bin/python", *(folder / LIBRARY).rglob("*.so")):
        _finish(program, fetched / "lib", folder / "lib")


def _finish(program: Path, libraries: Path, target: Path) -> None:
    """Takes the libraries that it loads, too, and leaves out what is only for debuggers."""
    content = _without_debugging(program.read_bytes())
    newest = max((int(minor) for minor in re.findall(rb"\0GLIBC_2\.(\d+)", content)), default=0)
    if newest > NEWEST_GLIBC:
        raise ValueError(f"{program.name} needs glibc 2.{newest}")
    program.write_bytes(content)
    for library in libraries.glob("lib*.so*"):
        if not (target / library.name).exists() and b"\0%b\0" % library.name.encode() in content:
            shutil.copy(library, target)
            _finish(target / library.name, libraries, target)


def _without_debugging(program: bytes) -> bytes:
    """An ELF file up to the end of what is loaded when it runs, which has no table of sections."""
    table, sections = 32, 40  # where the header has their places
    first, size, count = *struct.unpack_from("<Q", program, table), *struct.unpack_from("<HH", program, 54)
    end = 0
    for at in range(first, first + size * count, size):
        kind, _, offset, _, _, length = struct.unpack_from("<IIQQQQ", program, at)
        end = max(end, offset + length) if kind == 1 else end
    short = bytearray(program[:end])
    struct.pack_into("<Q", short, sections, 0)
    struct.pack_into("<HH", short, 60, 0, 0)
    return bytes(short)


def _compile(folder: Path, tools: Path) -> None:
    """Others' modules, whose sources go: these are half of the files."""
    run_python(tools, *COMPILE, "-b", "-s", folder, folder / LIBRARY)
    for source in list((folder / LIBRARY).rglob("*.py")):
        source.unlink()


def _take_pyconsul(folder: Path, tools: Path) -> None:
    """With sources, for messages about faults."""
    for package in ("pyconsul", "cli/pyconsul_cli"):
        target = folder / LIBRARY / Path(package).name
        shutil.copytree(ROOT / package, target, ignore=shutil.ignore_patterns("__pycache__"))
        run_python(tools, *COMPILE, "-s", folder, target)
