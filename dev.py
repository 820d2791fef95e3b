#!/usr/bin/env python3
"""One command for everything a checkout is for.

It needs Python 3.15 or later, git and access to a package index.

python3 dev.py serve    a server on this machine, data in ./pyconsul-data;
                        Ctrl-C and SIGTERM end it
python3 dev.py test     all tests of the default run; arguments go to pytest
python3 dev.py coverage all tests but the slow ones, and which lines and
                        branches ran, also in the agents that tests start
python3 dev.py check    linters, types, import directions
python3 dev.py ready    only make .venv with pyconsul and its tools in it
python3 dev.py wheel    dist/pyconsul_server-….whl for pip, and
                        dist/pyconsul_client-….whl with only the Python client
python3 dev.py bundle   dist/pyconsul: everything as one executable file, for
                        any Linux host
python3 dev.py deb      the same as a package for Debian and Ubuntu, with its
                        systemd unit
python3 dev.py rpm      the same for Red Hat, SUSE and their relatives
                        --as-consul: one that replaces Consul's package
python3 dev.py image    dist/pyconsul-image.tar: for `docker load` and podman
python3 dev.py reference
                        rewrites the generated parts of docs/reference
python3 dev.py site     dist/site: the documentation, to open there or to copy
                        to a web server
python3 dev.py release  all of it with checks, tests, checksums and a tag:
                        `release 0.3.0`, `release --help`
"""

import os
import shutil
import subprocess
import sys
import venv
from pathlib import Path
from typing import NoReturn

OLD_PYTHON = """\
pyconsul needs Python 3.15 or later, and this is {}.

Install it with your system's package manager, or from python.org. Without
root, micromamba or conda can put it into a folder of its own:

    micromamba create -y -p ~/python3.15 -c conda-forge python=3.15
    export PATH=~/python3.15/bin:$PATH

A host that only runs pyconsul needs no Python. Build the one file on another
machine with `python3 dev.py bundle`, and copy it: docs/tutorial/install.md"""

# This whole file keeps to the syntax of Python 3.6, so that old hosts get as far as this message.
if sys.version_info < (3, 15):
    sys.exit(OLD_PYTHON.format(sys.version.split()[0]))

ROOT = Path(__file__).resolve().parent
VENV = ROOT / ".venv"
BIN = VENV / ("Scripts" if os.name == "nt" else "bin")
TOOLS = "[test,ui-test,site]"
"""What commands need beside pyconsul itself."""
PACKAGES = ("bundle", "deb", "rpm", "image")
OTHER_TOOLS = {"serve": "", "wheel": "", **dict.fromkeys(PACKAGES, "[bundle]")}
"""What these need instead."""

COMMANDS = ("serve", "test", "coverage", "check", "ready", "wheel", *PACKAGES, "reference", "site", "release")

CHECKS = (
    ["ruff", "check", "."],
    ["ruff", "format", "--check", "."],
    ["mypy"],
    ["lint-imports"],
)


def run(*command: str) -> int:
    print("+", " ".join(command), flush=True)
    try:
        return subprocess.run(command, cwd=ROOT, check=False).returncode
    except KeyboardInterrupt:
        return 130


def ready(extras: str = TOOLS) -> None:
    """Makes .venv when it is missing, of another Python, older than pyproject.toml or without the ``extras``."""
    is_of_this_python = any(BIN.glob(f"pip{sys.version_info.major}.{sys.version_info.minor}*"))
    declared = (ROOT / "pyproject.toml").stat().st_mtime
    enough = (extras, TOOLS) if extras in TOOLS else (extras,)
    stamps = {VENV / f"pyconsul-installed{installed}" for installed in enough}
    if is_of_this_python and any(stamp.exists() and stamp.stat().st_mtime >= declared for stamp in stamps):
        return
    print("making .venv (once; takes about a minute)", flush=True)
    if not is_of_this_python:
        try:
            venv.create(VENV, clear=True, with_pip=True, symlinks=os.name != "nt")
        except subprocess.CalledProcessError:
            sys.exit("Python cannot make virtual environments here: on Debian and Ubuntu, apt install python3.15-venv")
    code = run(str(BIN / "python"), "-m", "pip", "install", "--quiet", "--editable", f"{ROOT}{extras}")
    if code != 0:
        sys.exit(code)
    (VENV / f"pyconsul-installed{extras}").touch()


def serve(arguments: list[str]) -> NoReturn:
    """Becomes the agent, so that signals reach it. Its log tells the address of the web page once that is served."""
    data = ROOT / "pyconsul-data"
    program = str(BIN / "pyconsul")
    print(f"data: {data}   (Ctrl-C ends the server)\ncommands: {program} kv put greeting hello", flush=True)
    flags = ["-server", "-bootstrap", "-ui", "-bind=127.0.0.1", f"-data-dir={data}"]
    os.execv(program, [program, "agent", *flags, *arguments])


def prepare_pytest(arguments: list[str]) -> list[str]:
    """Sets the environment, and returns the arguments that make Python run the tests.

    Some tests wait for agents, so there is a spare worker. More would starve those agents. Tests of one class or
    module, which may share a cluster, stay together, in the order of tests/conftest.py.
    """
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)  # hundreds of agents would compile their sources each time
    if sys.platform == "darwin":  # in its own temporary folder, the paths of Unix sockets would be too long
        os.environ["TMPDIR"] = "/tmp"
    together = [] if any(word.startswith("-n") for word in arguments) else ["-n", str((os.cpu_count() or 1) + 1)]
    return ["-m", "pytest", *together, "--dist=loadscope", "--no-loadscope-reorder", *arguments]


def test(arguments: list[str]) -> NoReturn:
    """Becomes pytest, which ends in order after Ctrl-C."""
    command = [str(BIN / "python"), *prepare_pytest(arguments)]
    print("+", *command, flush=True)
    os.chdir(ROOT)
    os.execv(command[0], command)


def coverage(arguments: list[str]) -> int:
    """Reports also when tests have failed, and then fails too."""
    # Not spelled as in pyproject.toml, or tests/support/selection.py would leave out the tests marked gate.
    tests = prepare_pytest(["-p", "tests.support.agent_coverage", "-m", "not (slow or soak)", *arguments])
    steps = (["erase"], ["run", *tests], ["combine", "--quiet"], ["report"])
    return max([run(str(BIN / "python"), "-m", "coverage", *step) for step in steps], key=abs)


def check() -> int:
    return max([run(str(BIN / command[0]), *command[1:]) for command in CHECKS])


def wheel() -> int:
    leftovers = ROOT / "build"  # of the last time: they would bring back modules that are deleted
    shutil.rmtree(leftovers, ignore_errors=True)
    python, dist, client = str(BIN / "python"), str(ROOT / "dist"), str(ROOT / "packaging" / "client")
    code = run(python, "-m", "pip", "wheel", "--quiet", "--no-deps", "--wheel-dir", dist, str(ROOT), client)
    shutil.rmtree(leftovers, ignore_errors=True)
    return code


def main(argv: list[str]) -> int:
    if not argv or argv[0] not in COMMANDS:
        print(__doc__)
        if argv and argv[0] not in {"-h", "--help", "help"}:
            print(f"There is no command {argv[0]}.", file=sys.stderr)
        return 2
    if argv[0] == "release":  # in a checkout of its own, which is made ready there
        return run(sys.executable, str(ROOT / "packaging" / "release.py"), *argv[1:])
    ready(OTHER_TOOLS.get(argv[0], TOOLS))
    if argv[0] == "serve":
        serve(argv[1:])
    if argv[0] == "test":
        test(argv[1:])
    if argv[0] == "coverage":
        return coverage(argv[1:])
    if argv[0] == "check":
        return check()
    if argv[0] == "wheel":
        return wheel()
    if argv[0] in {*PACKAGES, "reference", "site"}:
        return run(str(BIN / "python"), str(ROOT / "packaging" / f"{argv[0]}.py"), *argv[1:])
    return 0


if __name__ == "__main__":
    try:
        sys.exit(main(sys.argv[1:]))
    except KeyboardInterrupt:  # while it makes .venv, which the next call completes
        sys.exit(130)
