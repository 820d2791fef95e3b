"""The Debian package on a machine with systemd. Its unit protects the host, and leaves the agent all that it needs."""

from __future__ import annotations

import json
import os
import shutil
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from compat import downloads
from pyconsul.docker_network.installation import SERVICE, UNIT, changes_to_install
from tests.kit.processes import wait_for, wait_for_log
from tests.support import netns
from tests.support.packages import built

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]  # the first test fetches a whole system

HERE = Path(__file__).parent
COMMAND_S = 60.0
BOOTED = ("running\n", "degraded\n")
"""With all units, or without some that are not ours."""
PASSING = ("-type=checks", "-state=passing")
CONFIG = """
server = true
bootstrap = true
bind_addr = "127.0.0.1"
ports { dns = 53 }
enable_local_script_checks = true
check { name = "writes" args = ["sh", "-c", "touch /tmp/here && ! ls /home"] interval = "1s" }
"""

CONSULS_PACKAGE = """
mkdir -p /root/consul/DEBIAN /root/consul/usr/bin /root/consul/etc/consul.d
cd /root/consul
printf 'Package: consul\\nVersion: 1.16.1\\nArchitecture: all\\nMaintainer: none\\nDescription: none\\n' >DEBIAN/control
printf '/etc/consul.d/consul.hcl\\n/etc/consul.d/consul.env\\n' >DEBIAN/conffiles
echo 'data_dir = "/opt/consul"' >etc/consul.d/consul.hcl
touch usr/bin/consul etc/consul.d/consul.env
dpkg-deb --build . ../consul.deb
dpkg --install ../consul.deb
useradd --system --user-group consul
install -d -o consul /opt/consul
"""
"""Installs one with the same files and user."""
AFTER_AN_UPDATE = "/var/lib/dpkg/info/pyconsul.postinst configure 0.1.0"


class Machine:
    """Runs on the file system in ``root``."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self._group = f"pyconsul-machine-{os.getpid()}"
        boot = [str(HERE / "boot.sh"), str(root), self._group]
        command = ["unshare", "--net", "--mount", "--uts", "--ipc", "--pid", "--fork", "--kill-child", *boot]
        self._parent = subprocess.Popen(command, stdin=subprocess.DEVNULL)
        children = Path(f"/proc/{self._parent.pid}/task/{self._parent.pid}/children")
        self._init = int(wait_for("the machine has a first process", children.read_text))

    def run(self, *command: str) -> str:
        """What the command printed; nothing as long as it cannot run."""
        enter = ["nsenter", f"--target={self._init}", "--all", "env", "-i", "PATH=/usr/bin:/bin"]
        done = subprocess.run([*enter, *command], capture_output=True, text=True, timeout=COMMAND_S, check=False)
        return done.stdout

    def told(self, name: str, service: str = "pyconsul") -> str:
        """A property of the service."""
        return self.run("systemctl", "show", "--value", f"--property={name}", service).strip()

    def as_root(self, steps: str) -> None:
        """Shell commands, all of which must succeed."""
        said = self.run("env", "PATH=/usr/sbin:/usr/bin:/sbin:/bin", "sh", "-ec", f"exec 2>&1\n{steps}\necho done")
        assert said.endswith("done\n"), said

    def close(self) -> None:
        os.kill(self._init, signal.SIGKILL)
        self._parent.wait()
        remove = 'mount -t cgroup2 cgroup2 /mnt && find "/mnt/$1" -depth -type d -exec rmdir {} +'
        run("unshare", "--mount", "sh", "-c", remove, "sh", self._group)


@pytest.fixture(scope="module")
def booted(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Machine]:
    folder = tmp_path_factory.mktemp("machine")
    root = folder / "root"
    reason = reason_against()
    if reason:
        pytest.skip(reason)
    run("cp", "--archive", downloads.debian_with_systemd(), root)
    shutil.copytree(built("deb"), root / "packages")
    run("chroot", root, "sh", "-c", "dpkg --install /packages/*.deb")
    (root / "etc/pyconsul.d/agent.hcl").write_text(CONFIG)
    (root / "etc/systemd/system/pyconsul.service.d").mkdir()
    (root / "etc/systemd/system/pyconsul.service.d/impatient.conf").write_text("[Service]\nWatchdogSec=10\n")
    machine = Machine(root)
    try:
        wait_for("systemd has started", lambda: machine.run("systemctl", "is-system-running") in BOOTED)
        yield machine
        print(machine.run("journalctl", "--unit=pyconsul", "--no-pager"))
    finally:
        machine.close()


def reason_against() -> str | None:
    """Why there cannot be such a machine here; None when it must work."""
    if shutil.which("debootstrap") is None:
        return "missing package: debootstrap"
    probe = ["unshare", "--net", "--mount", "sh", "-c", "mount -t sysfs sysfs /mnt && mount -t cgroup2 cgroup2 /mnt"]
    if subprocess.run(probe, check=False).returncode != 0:
        return "file systems for a machine cannot be mounted here"
    return netns.reason_against()


def run(*command: str | Path) -> None:
    done = subprocess.run(list(map(str, command)), capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.fixture
def machine(booted: Machine) -> Machine:
    """The service runs, and knows a key."""
    booted.run("systemctl", "restart", "pyconsul")
    assert booted.told("ActiveState") == "active"
    wait_for("it can write", lambda: "Success!" in booted.run("pyconsul", "kv", "put", "a", "1"))
    return booted


def test_the_service_works_within_its_sandbox(machine: Machine) -> None:
    wait_for("the check has run", lambda: '"writes"' in machine.run("pyconsul", "watch", *PASSING))
    wait_for_log(lambda: machine.run("journalctl", "--unit=pyconsul"), "Started DNS server: address=127.0.0.1:53")
    assert machine.run("stat", "--format=%a", "/var/lib/private/pyconsul") == "700\n"


@pytest.mark.parametrize("number", ["SIGKILL", "SIGSTOP"], ids=["killed", "stuck"])
def test_the_service_restarts_with_its_data_after_a_signal(machine: Machine, number: str) -> None:
    process = machine.told("MainPID")
    machine.run("systemctl", "kill", "--kill-who=main", f"--signal={number}", "pyconsul")
    wait_for("it is there again", lambda: machine.told("MainPID") not in ("0", process))
    wait_for("it has its data", lambda: machine.run("pyconsul", "kv", "get", "a") == "1\n")


def test_the_service_reloads_its_configuration(machine: Machine) -> None:
    """Small systems, such as this one, have no program ``kill``."""
    (machine.root / "etc/pyconsul.d/web.hcl").write_text('service { name = "web" }')
    machine.run("systemctl", "reload", "pyconsul")
    wait_for("it has the service", lambda: "web" in machine.run("pyconsul", "catalog", "services").split())


@pytest.mark.storage
def test_the_data_directory_may_have_a_disk_of_its_own(machine: Machine) -> None:
    machine.run("systemctl", "stop", "pyconsul")
    machine.run("mount", "-t", "tmpfs", "disk", "/var/lib/private/pyconsul")
    machine.run("systemctl", "start", "pyconsul")
    assert machine.told("ActiveState") == "active"
    assert "raft" in machine.run("ls", "/var/lib/private/pyconsul").split()
    machine.run("systemctl", "stop", "pyconsul")
    machine.run("umount", "/var/lib/private/pyconsul")


def test_the_service_of_the_network_plugin_gets_its_flags_unchanged(machine: Machine, tmp_path: Path) -> None:
    """Whatever is in them."""
    words = ["", "it's 100%", 'say "x"', "$HOME ${HOME}", "a\\b\nc", ";", "%n", "ü", "a b"]
    command = [
        "/usr/lib/pyconsul/bin/python",
        "-I",
        "-S",
        "-c",
        "import json, sys; print(json.dumps(sys.argv[1:]))",
        *words,
    ]
    for change in changes_to_install(tmp_path, command, lambda: "192.0.2.1"):
        change.make()
    run("cp", tmp_path / UNIT, machine.root / UNIT)
    assert f"/{UNIT}:" not in machine.run("sh", "-c", f"systemd-analyze verify /{UNIT} 2>&1")  # a line of it
    machine.run("systemctl", "daemon-reload")
    machine.run("systemctl", "start", "--no-block", SERVICE)
    said = wait_for("it has run", lambda: machine.run("journalctl", f"--unit={SERVICE}", "--output=cat", "--grep=^\\["))
    machine.run("systemctl", "stop", SERVICE)
    assert json.loads(said.splitlines()[0]) == [*words, "-resolve=true"]


def test_the_service_is_not_restarted_after_a_leave(machine: Machine) -> None:
    machine.run("pyconsul", "leave")
    wait_for("it has ended", lambda: machine.told("SubState") == "dead")
    assert machine.told("Result") == "success"


def test_an_update_restarts_it_unless_the_policy_forbids_that(machine: Machine) -> None:
    process = machine.told("MainPID")
    wait_for("no check is being forked", lambda: machine.run("pidof", "pyconsul").split() == [process])
    policy = "/usr/sbin/policy-rc.d"
    machine.as_root(f"printf '#!/bin/sh\\nexit 101' >{policy}; chmod +x {policy}; {AFTER_AN_UPDATE}; rm {policy}")
    assert machine.told("MainPID") == process
    machine.as_root(AFTER_AN_UPDATE)
    assert machine.told("MainPID") not in ("0", process)


def test_a_second_package_takes_the_place_of_consuls(booted: Machine) -> None:
    """With its configuration, its variables and its user."""
    shutil.copytree(built("deb-as-consul"), booted.root / "optional")
    booted.as_root(f"""{CONSULS_PACKAGE}
        echo 'server = true  bootstrap = true  bind_addr = "127.0.0.1"  node_name = "kept"' >>/etc/consul.d/consul.hcl
        echo 'enable_local_script_checks = true' >>/etc/consul.d/consul.hcl
        echo 'check {{ name = "c" args = ["printenv", "COLOUR"] interval = "1s" }}' >>/etc/consul.d/consul.hcl
        echo COLOUR=turquoise >/etc/consul.d/consul.env
        systemctl stop pyconsul
        dpkg --install /optional/*.deb
        systemctl start consul""")
    process = booted.told("MainPID", "consul")
    wait_for("no check is being forked", lambda: booted.run("pidof", "consul").split() == [process])
    assert booted.run("cat", f"/proc/{process}/cmdline").startswith("/usr/bin/consul\0agent\0")
    wait_for("the check has run", lambda: "turquoise" in booted.run("consul", "watch", *PASSING))
    assert "kept" in booted.run("consul", "members").split()
    assert booted.run("stat", "--format=%U", "/opt/consul/raft") == "consul\n"

    booted.as_root(AFTER_AN_UPDATE)
    assert booted.told("MainPID", "consul") not in ("0", process)
    booted.as_root("dpkg --purge pyconsul-as-consul")
    assert booted.told("ActiveState", "consul") == "inactive"
    assert "kept" in (booted.root / "etc/consul.d/consul.hcl").read_text()
