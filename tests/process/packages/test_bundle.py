"""The program as one file, on a host that has nothing for it."""

import ast
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path

import pytest

from tests.kit.processes import AddressBlock, AgentProcess, closing_agents, wait_for
from tests.process.packages import bare_host
from tests.process.packages.bare_host import BareHost
from tests.support.packages import built
from tests.support.paths import ROOT

pytestmark = pytest.mark.slow

FILE = "/usr/bin/pyconsul"
PLACE = "var/cache/pyconsul"
"""Where root's first start unpacks it."""
ELSEWHERE = {"/root": "ro", "/tmp": "ro", "/var/tmp": "ro", "/dev/shm": "ro"}
AN_HOUR_S = 3600
ENVIRONMENT = {
    **dict.fromkeys((b"folder", b"user", b"cache", b"place", b"pyconsul_place", b"PYCONSUL_ENVIRON_0"), b"theirs"),
    **dict.fromkeys((b"PATH", b"PWD", b"OLDPWD", b"_", b"spring.profile", b"my-flag"), b"/nowhere"),
    b"IFS": b"/A",
    b"SHLVL": b"7",
    b"OPTIND": b"3",
    b"LC_CTYPE": b"C",
    b"SHELLOPTS": b"errexit:nounset:xtrace",
    b"BASH_FUNC_greet%%": b"() {  echo hello\n}",
    b"\xff": b"\xfe\n",
    b"empty": b"",
    **dict.fromkeys((b"LONG_1", b"LONG_2"), b"x" * 100_000),
}
"""What shells or Python would drop, change or obey."""


@pytest.fixture(scope="module")
def installed(tmp_path_factory: pytest.TempPathFactory) -> BareHost:
    reason = bare_host.reason_against()
    if reason:
        pytest.skip(reason)
    host = BareHost(tmp_path_factory.mktemp("host"))
    (host.root / FILE[1:]).parent.mkdir(parents=True, exist_ok=True)
    shutil.copy(built("bundle"), host.root / FILE[1:])
    return host


@pytest.fixture
def host(installed: BareHost) -> BareHost:
    """The file has not run yet."""
    shutil.rmtree(installed.root / PLACE, ignore_errors=True)
    return installed


@pytest.fixture(scope="module")
def consul(installed: BareHost, tmp_path_factory: pytest.TempPathFactory) -> Iterator[AgentProcess]:
    """An agent that was started by a link of this name. It unpacks into a file system of its own."""
    (installed.root / "usr/bin/consul").symlink_to("pyconsul")
    block = AddressBlock()
    ip = block.address(1)
    program = installed.command("consul", mounts={"/var/cache": "exec"})
    arguments = ["-dev", "-bind", ip, "-client", ip]
    agent = AgentProcess("named", ip, tmp_path_factory.mktemp("named"), arguments, program=program)
    with closing_agents([agent]):
        agent.start()
        agent.wait_for_leader()
        wait_for("it can make sessions", agent.healthy_nodes)
        yield agent
    block.release()


def environment_of_child(program: list[str], agent: AgentProcess, given: Mapping[bytes, bytes]) -> dict[bytes, bytes]:
    command = [
        *program,
        "lock",
        f"-http-addr={agent.http_url}",
        "-shell=false",
        "job",
        "/bin/cat",
        "/proc/self/environ",
    ]
    done = subprocess.run(command, env=given, capture_output=True, check=False)
    assert (done.returncode, done.stderr) == (0, b"")
    got = dict(entry.split(b"=", 1) for entry in done.stdout.split(b"\0")[:-1])
    assert got.pop(b"CONSUL_LOCK_HELD") == b"true"
    return got


def unpacked(host: BareHost) -> list[Path]:
    return [folder for folder in (host.root / PLACE).iterdir() if folder.is_dir()]


def test_the_executable_runs_an_agent_the_ui_and_commands_with_extras(host: BareHost, tmp_path: Path) -> None:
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


def test_the_executable_contains_every_imported_module(host: BareHost) -> None:
    """Many do so late. boto3 also needs data for each service, most of which is left out."""
    found = set()
    for source in (*(ROOT / "pyconsul").rglob("*.py"), *(ROOT / "cli").rglob("*.py")):
        for node in ast.walk(ast.parse(source.read_text())):
            if isinstance(node, ast.Import):
                found |= {name.name for name in node.names}
            elif isinstance(node, ast.ImportFrom) and node.module:
                found.add(node.module)
    found -= {"pytest", "pyconsul.testing.isolation", "pyconsul.testing.outside_server"}  # for programs that have it
    found -= {"pyconsul_cli.windows_job"}  # only on Windows
    assert host.run("pyconsul", "version").returncode == 0
    [folder] = unpacked(host)
    python = f"/{folder.relative_to(host.root)}/bin/python"
    assert {"boto3", "yaml"} <= found
    models = "for name in ('ec2', 'ecs'): boto3.client(name, 'a', aws_access_key_id='a', aws_secret_access_key='a')"
    done = host.run(python, "-I", "-S", "-c", "".join(f"import {name}\n" for name in sorted(found)) + models)
    assert done.returncode == 0, done.stderr


def test_concurrent_first_starts_all_succeed(host: BareHost) -> None:
    command = host.command(FILE, "version")
    starts = [subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) for _ in range(4)]
    said = [start.communicate()[0] for start in starts]
    assert all(text.startswith(b"Consul v") for text in said), said
    assert len(unpacked(host)) == 1


def test_a_killed_first_start_does_not_break_the_next(host: BareHost) -> None:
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
def test_unusable_cache_directories_are_skipped_or_reported(
    host: BareHost, mounts: Mapping[str, str], reason: str
) -> None:
    there = host.run(FILE, "version", mounts={"/tmp": "exec", **mounts})
    assert there.stdout.startswith("Consul v") and not there.stderr
    nowhere = host.run(FILE, "version", mounts={**ELSEWHERE, **mounts})
    assert nowhere.returncode == 1
    assert nowhere.stderr.startswith("pyconsul finds no place where it can unpack and run its ")
    assert reason in nowhere.stderr and "Traceback" not in nowhere.stderr


def test_a_cache_directory_that_becomes_noexec_is_tried_only_once(host: BareHost) -> None:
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


def test_a_truncated_executable_says_that_it_is_incomplete(host: BareHost) -> None:
    content = (host.root / FILE[1:]).read_bytes()
    (host.root / "tmp/pyconsul").write_bytes(content[:-1])
    (host.root / "tmp/pyconsul").chmod(0o755)
    assert host.run("/tmp/pyconsul").stderr == "/tmp/pyconsul is not complete: copy it again\n"


def test_the_process_has_the_name_it_was_started_by(installed: BareHost, consul: AgentProcess) -> None:
    assert consul.process
    process = Path(f"/proc/{consul.process.pid}")
    assert (process / "comm").read_text() == "consul\n"
    assert (process / "cmdline").read_text().rstrip("\0").split("\0") == ["/usr/bin/consul", "agent", *consul.arguments]
    assert process.name in installed.run("pidof", "consul").stdout.split()


@pytest.mark.parametrize("shell", ["dash", "bash", "busybox"])
def test_children_get_the_environment_of_the_caller(
    installed: BareHost, consul: AgentProcess, shell: str, tmp_path: Path
) -> None:
    """With this machine's shells, on the first start and on a later one."""
    found = shutil.which(shell)
    if found is None:
        pytest.skip(f"missing package: {shell}")
    (tmp_path / "sh").symlink_to(found)
    # No shell may come between the test and the file, so the mount is made by a process of its own.
    mount = "mount -t tmpfs tmpfs /var/cache && echo mounted && exec cat"
    with subprocess.Popen(
        ["unshare", "--mount", "sh", "-c", mount], stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as holder:
        assert holder.stdout and holder.stdout.readline() == b"mounted\n"
        enter = [str(shutil.which("nsenter")), f"--target={holder.pid}", "--mount"]
        program = [*enter, str(tmp_path / "sh"), str(installed.root / FILE[1:])]
        for given in (ENVIRONMENT, {}):
            assert environment_of_child(program, consul, given) == given


@pytest.mark.parametrize("given", [ENVIRONMENT, {}, {b"LC_CTYPE": b"C.UTF-8"}], ids=["odd", "empty", "UTF-8"])
def test_children_of_a_pip_installation_get_the_environment_of_the_caller(
    consul: AgentProcess, given: Mapping[bytes, bytes]
) -> None:
    assert environment_of_child([sys.executable, "-m", "pyconsul_cli"], consul, given) == given


def test_the_console_script_has_the_process_name_it_was_started_by(consul: AgentProcess, tmp_path: Path) -> None:
    link = tmp_path / "consul"
    link.symlink_to(Path(sys.executable).with_name("pyconsul"))
    command = [str(link), "lock", f"-http-addr={consul.http_url}", "job", "cat /proc/$PPID/comm /proc/$PPID/cmdline"]
    said = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    assert said.rstrip("\0") == "consul\n" + "\0".join(command)


def test_child_processes_inherit_the_callers_umask_ignored_signals_and_descriptors(
    installed: BareHost, consul: AgentProcess
) -> None:
    """As those of Consul do: umask, ignored signals and descriptors."""
    show = "grep -e ^SigIgn -e ^Umask /proc/self/status; ls /proc/self/fd"
    steps = f"""
    umask 027; trap '' HUP; exec 7</dev/null
    sh -c '{show}' >/tmp/direct
    consul lock -http-addr={consul.http_url} job '{show}' >/tmp/child
    """
    # A test run in the background ignores SIGINT, which `lock` handles, as Consul's does.
    subprocess.run(["env", "--default-signal", *installed.command("sh", "-ec", steps)], check=True)
    assert "7" in (installed.root / "tmp/direct").read_text().split()
    assert (installed.root / "tmp/child").read_text() == (installed.root / "tmp/direct").read_text()


def test_the_executable_starts_without_procfs(installed: BareHost) -> None:
    done = installed.run(FILE, "version", mounts={"/proc": "ro"})
    assert (done.returncode, done.stderr) == (0, "") and done.stdout.startswith("Consul v")


def test_the_executable_contains_the_licences_of_linked_libraries(installed: BareHost) -> None:
    assert installed.run(FILE, "version").returncode == 0
    [folder] = unpacked(installed)
    for name, words in {
        "aiohttp/vendor/llhttp/LICENSE": "Fedor Indutny",
        "cryptography/openssl/LICENSE.txt": "Apache License",
        "cryptography/rust-crates/THIRDPARTY.yml": "pyo3",
        "gcc-libs/GPL-3.0/COPYING": "Version 3, 29 June 2007",
        "gcc-libs/RUNTIME.LIBRARY.EXCEPTION": "GCC RUNTIME LIBRARY EXCEPTION",
        "google_re2/LICENSE": "The RE2 Authors",
        "google_re2/abseil/LICENSE": "Apache License",
        "isal/ISA-L.txt": "Intel Corporation",
        "pyconsul/web-ui.txt": "preact",
        "uvloop/libuv/LICENSE": "libuv project contributors",
    }.items():
        assert words in (folder / "licenses" / name).read_text(), name
