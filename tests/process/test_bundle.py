"""The program as one file, on a host that has nothing for it."""

from __future__ import annotations

import ast
import os
import shutil
import signal
import subprocess
from collections.abc import Mapping
from pathlib import Path

import pytest

from pyconsul.testing.processes import AddressBlock, AgentProcess, closing_agents, wait_for
from tests.process import bare_host
from tests.process.bare_host import BareHost
from tests.support.packages import build
from tests.support.paths import ROOT

pytestmark = pytest.mark.slow

FILE = "/usr/bin/pyconsul"
PLACE = "var/cache/pyconsul"
"""Where root's first start unpacks it."""
ELSEWHERE = {"/root": "ro", "/tmp": "ro", "/var/tmp": "ro", "/dev/shm": "ro"}
AN_HOUR_S = 3600


@pytest.fixture(scope="module")
def installed(tmp_path_factory: pytest.TempPathFactory) -> BareHost:
    reason = bare_host.reason_against()
    if reason:
        pytest.skip(reason)
    host = BareHost(tmp_path_factory.mktemp("host"))
    build("bundle.py", host.root / FILE[1:])
    return host


@pytest.fixture
def host(installed: BareHost) -> BareHost:
    """The file has not run yet."""
    shutil.rmtree(installed.root / PLACE, ignore_errors=True)
    return installed


def unpacked(host: BareHost) -> list[Path]:
    return [folder for folder in (host.root / PLACE).iterdir() if folder.is_dir()]


def test_it_is_the_whole_program(host: BareHost, tmp_path: Path) -> None:
    assert f"ExecStartPre=+{FILE} version\nExecStart={FILE} agent " in host.run("pyconsul", "systemd").stdout
    block = AddressBlock()
    ip = block.address(1)
    arguments = ["-server", "-bootstrap", "-ui", "-data-dir=/data", "-bind", ip, "-client", ip]
    agent = AgentProcess("one", ip, tmp_path, arguments, program=host.command(FILE))
    at = f"-http-addr={agent.http_url}"
    with closing_agents([agent]):
        agent.start()
        agent.wait_for_leader()
        assert agent.request("GET", "/ui/").status == 200
        agent.kv_put("a", b"1")
        assert host.run("pyconsul", "kv", "get", at, "a").stdout == "1\n"
        store = ("-aws-s3-bucket=a", f"-aws-s3-endpoint=http://{block.address(2)}", "-aws-s3-region=b")
        sent = host.run("env", "AWS_ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY=b", FILE, "snapshot", "agent", at,
                        "-interval=0", *store)  # fmt: skip
        assert f'Could not connect to the endpoint URL: "http://{block.address(2)}/a' in sent.stderr
    assert "-pool: " in host.run("pyconsul", "docker-network", "-pool=x").stderr
    block.release()


def test_it_has_all_that_its_modules_import(host: BareHost) -> None:
    """Many do so late."""
    found = set()
    for source in (*(ROOT / "pyconsul").rglob("*.py"), *(ROOT / "cli").rglob("*.py")):
        for node in ast.walk(ast.parse(source.read_text())):
            if isinstance(node, ast.Import):
                found |= {name.name for name in node.names}
            elif isinstance(node, ast.ImportFrom) and node.module:
                found.add(node.module)
    found -= {"pytest", "pyconsul.testing.outside_server"}  # for tests of programs that have it
    assert host.run("pyconsul", "version").returncode == 0
    [folder] = unpacked(host)
    python = f"/{folder.relative_to(host.root)}/bin/python"
    done = host.run(python, "-I", "-S", "-c", "".join(f"import {name}\n" for name in sorted(found)))
    assert done.returncode == 0, done.stderr


def test_several_first_starts_at_once(host: BareHost) -> None:
    command = host.command(FILE, "version")
    starts = [subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) for _ in range(4)]
    said = [start.communicate()[0] for start in starts]
    assert all(text.startswith(b"Consul v") for text in said), said
    assert len(unpacked(host)) == 1


def test_a_first_start_that_is_killed(host: BareHost) -> None:
    """The next one does its work, and a later version removes what is left."""
    start = subprocess.Popen(host.command(FILE, "version"), process_group=0)
    wait_for("it unpacks", lambda: list((host.root / PLACE).glob("new.*/lib/*")))
    os.killpg(start.pid, signal.SIGKILL)
    start.wait()
    left = unpacked(host)
    assert host.run("pyconsul", "version").returncode == 0
    assert len(unpacked(host)) == len(left) + 1

    [folder] = set(unpacked(host)) - set(left)
    folder.rename(folder.with_name("0.0.1-old"))
    for old in unpacked(host):
        os.utime(old, (old.stat().st_atime, old.stat().st_mtime - AN_HOUR_S))
    assert host.run("pyconsul", "version").returncode == 0
    assert unpacked(host) == [folder]


@pytest.mark.parametrize(
    ("mounts", "reason"),
    [
        ({"/var/cache": "size=30m"}, "No space left on device"),
        ({"/var/cache": "noexec"}, "Permission denied"),
        ({"/var/cache": "ro"}, "Read-only file system"),
    ],
    ids=["full", "no programs", "read-only"],
)
def test_places_that_do_not_do(host: BareHost, mounts: Mapping[str, str], reason: str) -> None:
    there = host.run(FILE, "version", mounts={"/tmp": "exec", **mounts})
    assert there.stdout.startswith("Consul v") and not there.stderr
    nowhere = host.run(FILE, "version", mounts={**ELSEWHERE, **mounts})
    assert nowhere.returncode == 1
    assert nowhere.stderr.startswith("pyconsul finds no place where it can unpack and run its ")
    assert reason in nowhere.stderr and "Traceback" not in nowhere.stderr


def test_a_place_that_forbids_programs_later_is_tried_only_once(host: BareHost) -> None:
    """With Debian's shell: that of BusyBox does not see what a mount forbids."""
    dash = shutil.which("dash")
    if dash is None:
        pytest.skip("missing package: dash")
    shutil.copy(dash, host.root / "bin/dash")
    steps = f"""
    dash {FILE} version
    mount -o remount,noexec /var/cache
    dash {FILE} version
    rm -r /{PLACE}
    dash {FILE} version
    ls /var/cache
    """
    done = host.run("sh", "-ec", steps, mounts={"/var/cache": "exec", "/tmp": "exec"})
    assert (done.returncode, done.stderr) == (0, "")
    assert done.stdout == host.run(FILE, "version").stdout * 3


def test_a_file_that_is_cut_off(host: BareHost) -> None:
    content = (host.root / FILE[1:]).read_bytes()
    (host.root / "tmp/pyconsul").write_bytes(content[:-1])
    (host.root / "tmp/pyconsul").chmod(0o755)
    assert host.run("/tmp/pyconsul").stderr == "/tmp/pyconsul is not complete: copy it again\n"
