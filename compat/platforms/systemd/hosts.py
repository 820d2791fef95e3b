"""Booted hosts: Debian with systemd as PID 1, sshd and systemd-networkd, on a bridge without a route out.

Each is a user namespace with shifted IDs, so its root has no rights on this machine. Its disk is a tmpfs, which
survives its reboots, and supports ID-mapped mounts as ext4 and XFS do.
"""

import os
import shlex
import shutil
import signal
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from itertools import count
from pathlib import Path

import pytest

from compat import downloads
from tests.kit.processes import wait_for
from tests.support import netns
from tests.support.packages import built
from tests.support.procedure import Procedure

PAGE = "operate/systemd.md"
FIRST_STEPS = "An agent as a systemd service"
SHIFT = 1 << 24
"""A host's root has this ID on the machine."""
COMMAND_SECONDS_MAX = 240.0
ENVIRONMENT = ("PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root")
SET_UP = """
echo {name} >/etc/hostname
echo 127.0.0.1 localhost {name} >/etc/hosts
echo {number:032} >/etc/machine-id
rm -f /etc/resolv.conf /etc/apt/sources.list /etc/systemd/system/timers.target.wants/*
cat >/etc/systemd/network/eth0.network <<END
[Match]
Name=eth0
[Network]
Address={address}/24
LinkLocalAddressing=no
IPv6AcceptRA=no
END
ln -sf /dev/null /etc/systemd/system/console-getty.service
systemctl --quiet --root=/ enable systemd-networkd
"""
BOOT = """
mount --rbind /mnt /mnt
cd /mnt
mount -t proc proc proc
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs run
mount -t tmpfs -o mode=755 tmpfs dev
for name in null zero full random urandom tty; do touch dev/$name; mount --bind /dev/$name dev/$name; done
mkdir dev/pts run/old
mount -t devpts -o newinstance,ptmxmode=666 devpts dev/pts
ln -s pts/ptmx dev/ptmx
pivot_root . run/old
cd /
umount -l run/old
exec env -i container=test /sbin/init
"""
NUMBERS = count(1)


def reason_against() -> str | None:
    """Why there cannot be such hosts here; None when it must work."""
    if shutil.which("debootstrap") is None:
        return "missing package: debootstrap"
    probe = "unshare --map-root-user --net --mount mount -t sysfs -o ro sysfs /mnt && findmnt -t cgroup2"
    if subprocess.run(["sh", "-c", probe], capture_output=True, check=False).returncode != 0:
        return "booted hosts need user namespaces and cgroup2"
    return netns.reason_against()


def shell(script: str) -> str:
    """On this machine. It must succeed."""
    done = subprocess.run(["bash", "-eo", "pipefail", "-c", script], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done
    return done.stdout.strip()


@contextmanager
def namespaces(*kinds: str) -> Iterator[int]:
    """A process in new ones. It also ends if the test's process is killed."""
    command = ["unshare", *kinds, "sh", "-c", "echo; read line"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        assert holder.stdout and holder.stdout.readline()
        yield holder.pid


class Host:
    """``switch`` and ``holder`` are the processes that keep the bridge's namespace and the host's."""

    def __init__(self, name: str, address: str, suite: str, switch: int, holder: int) -> None:
        self.name, self.address, self._number = name, address, next(NUMBERS)
        self._switch, self._holder = switch, holder
        self._enter = f"nsenter --target={holder} --user --net --mount"
        self._group = f"{shell('findmnt -nfo TARGET -t cgroup2')}/pyconsul-host-{os.getpid()}-{self._number}"
        self._parent: subprocess.Popen[bytes] | None = None
        self._init = 0
        for file in ("uid_map", "gid_map"):
            Path(f"/proc/{holder}/{file}").write_text(f"0 {SHIFT} 65536")
        tree = shlex.quote(str(downloads.debian_with_systemd(suite)))
        unused = "--exclude=./{dev,var/cache/apt,var/lib/apt/lists,usr/share/{doc,man,locale}}/*"
        set_up = SET_UP.format(name=name, address=address, number=self._number)
        shell(f"""set -f
            {self._enter} mount -t tmpfs -o mode=755 disk /mnt
            tar -C {tree} {unused} -c . | {self._enter} tar --numeric-owner -C /mnt -x
            {self._enter} chroot /mnt sh -ec {shlex.quote(set_up)}""")

    def boot(self, until: str = "multi-user.target") -> None:
        """Returns when that unit is active, and the host can be reached."""
        port, ip = f"port{self._number}", f"nsenter --target={self._switch} --net ip"
        shell(f"""
            if {ip} link show {port}; then {ip} link delete {port}; fi
            {ip} link add {port} master br0 up type veth peer eth0 address 02:00:00:00:00:{self._number % 256:02x} \
                netns {self._holder}
            mkdir {self._group}
            chown -R {SHIFT}:{SHIFT} {self._group}""")
        start = "setpriv --pdeathsig=KILL unshare --mount --uts --ipc --pid --cgroup --fork --kill-child"
        script = f'echo 0 >{self._group}/cgroup.procs; exec {self._enter} {start} sh -ec "$0"'
        self._parent = subprocess.Popen(["sh", "-ec", script, BOOT], stdin=subprocess.DEVNULL, start_new_session=True)
        children = Path(f"/proc/{self._parent.pid}/task/{self._parent.pid}/children")
        self._init = int(wait_for("the host has a first process", children.read_text))
        wait_for("systemd has started", Path(f"/proc/{self._init}/root/run/systemd/container").exists)
        self.wait_for(f"systemctl is-active {until}; systemctl is-active ssh; hostname -I | grep -F {self.address}")

    def shut_down(self) -> None:
        assert self._parent
        self.attempt("systemctl --no-block start poweroff.target")  # the shutdown may end this command
        self._parent.wait(COMMAND_SECONDS_MAX)
        self.cut_power()

    def reboot(self, until: str = "multi-user.target") -> None:
        self.shut_down()
        self.boot(until)

    def cut_power(self) -> None:
        if self._parent is None:
            return
        if self._parent.poll() is None:
            os.kill(self._init, signal.SIGKILL)
        self._parent.wait()
        self._parent = None
        wait_for("its processes have ended", lambda: "populated 0" in Path(self._group, "cgroup.events").read_text())
        shell(f"find {self._group} -depth -type d -exec rmdir {{}} +")

    def lose_address(self) -> None:
        """Until systemd-networkd is started again."""
        self.run("systemctl stop systemd-networkd.socket systemd-networkd")
        shell(f"nsenter --target={self._holder} --net ip address flush eth0")

    def attempt(self, script: str) -> subprocess.CompletedProcess[str]:
        """As root in its home, up to the first command that fails. ``stdout`` has both outputs."""
        command = ["nsenter", f"--target={self._init}", "--all", "env", "-i", *ENVIRONMENT, "bash", "-ec"]
        return subprocess.run(
            [*command, f"cd\n{script}"],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=COMMAND_SECONDS_MAX,
            check=False,
        )

    def run(self, script: str) -> str:
        """The output of commands that must succeed."""
        done = self.attempt(script)
        assert done.returncode == 0, f"{self.name}: {script}\n{done.stdout}"
        return done.stdout.strip()

    def wait_for(self, script: str) -> None:
        wait_for(f"this succeeds on {self.name}: {script}", lambda: self.attempt(script).returncode == 0)

    def write(self, path: str, text: str) -> None:
        self.run(f"mkdir -p $(dirname {path}); printf %s {shlex.quote(text)} >{path}")

    def put(self, file: Path, path: str) -> None:
        """An executable copy of a file of this machine."""
        shell(f"{self._enter} sh -ec 'cat >/mnt{path}; chmod 755 /mnt{path}' <{shlex.quote(str(file))}")

    def install(self, folder: Path) -> str:
        """The one package in that folder."""
        [package] = folder.glob("*.deb")
        self.put(package, "/root/package.deb")
        return self.run("dpkg --install package.deb; rm package.deb")

    def property(self, name: str, unit: str = "pyconsul") -> str:
        return self.run(f"systemctl show --value --property={name} {unit}")

    def may_ssh_to(self, *hosts: Host) -> None:
        self.write(".ssh/config", "StrictHostKeyChecking accept-new\nLogLevel error\n")
        key = self.run("ssh-keygen -qt ed25519 -N '' -f .ssh/id_ed25519; cat .ssh/id_ed25519.pub")
        for host in hosts:
            host.write(".ssh/authorized_keys", f"{key}\n")

    def serve(self, settings: str = "") -> None:
        """Starts the installed service as a single server, and writes the key ``kept``."""
        self.write("/etc/pyconsul.d/server.hcl", f'server = true bootstrap = true bind_addr = "127.0.0.1" {settings}')
        self.run("systemctl daemon-reload; systemctl enable --now pyconsul")
        self.wait_for("pyconsul kv put kept 1")

    def wait_for_data(self) -> None:
        self.wait_for('[ "$(pyconsul kv get kept)" = 1 ]')


@contextmanager
def booted_hosts(*suites: str) -> Iterator[list[Host]]:
    """One for each of these releases of Debian: docker1 to docker3, with the tutorial's addresses."""
    if reason := reason_against():
        pytest.skip(reason)
    with ExitStack() as stack:
        switch = stack.enter_context(namespaces("--net"))
        shell(f"nsenter --target={switch} --net ip link add br0 up type bridge")
        hosts = []
        for number, suite in enumerate(suites):
            holder = stack.enter_context(namespaces("--user", "--net", "--mount"))
            host = Host(f"docker{number + 1}", netns.ADDRESSES[number], suite, switch, holder)
            stack.callback(host.cut_power)
            host.boot()
            stack.callback(print_log, host)
            hosts.append(host)
        yield hosts


def print_log(host: Host) -> None:
    """pytest shows it after a failure."""
    print(host.attempt("journalctl --unit='*consul*' --lines=30 --no-pager").stdout)


def install_one_file(host: Host) -> None:
    """With the user and the unit, as the page has it for a host without a package."""
    host.put(built("bundle"), "/usr/bin/pyconsul")
    page = Procedure(PAGE, FIRST_STEPS, Path())
    for words in ("useradd", "pyconsul systemd >"):
        host.run(page.command(words))
