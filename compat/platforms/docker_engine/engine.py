"""A Docker Engine on a machine of its own."""

import contextlib
import json
import os
import subprocess
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path

from compat.platforms.docker_engine.machine import Machine
from tests.kit.processes import LOG_TAIL_LINES, wait_for
from tests.support.tutorial import Host, hosts_in_namespaces

COMMAND_S = 60.0
IMAGE = "busybox"
CGROUP = "pyconsul-test-"


class Engine:
    """``dockerd`` and its client. Images and containers live as long as the machine, not only as long as the engine.

    ``config``: what its daemon.json says. ``path``: where its programs are. Both count when it starts.
    """

    def __init__(self, host: Host, folder: Path, path: str, config: Mapping[str, object]) -> None:
        self.host = host
        self.config = config
        self._disk = folder / f"{host.name}-disk"
        self.boot_machine()
        self.log_path = folder / f"{host.name}-dockerd.log"
        self.path = path
        self.variables: dict[str, str] = {}
        """Of the engine's environment, when it starts."""
        self._process: subprocess.Popen[bytes] | None = None

    @property
    def _environment(self) -> dict[str, str]:
        return {"PATH": self.path, "HOME": "/run"}

    @property
    def key(self) -> str:
        """Where it registers itself in the store."""
        return f"docker/nodes/{self.host.address}:2375"

    def log(self) -> str:
        return self.log_path.read_text(errors="replace")

    def show_log(self) -> None:
        """To stdout; a test runner shows it for tests that failed."""
        if self.log_path.exists():
            print(f"--- the end of {self.log_path}", *self.log().splitlines()[-LOG_TAIL_LINES:], sep="\n")

    def start(self) -> None:
        """Does not wait."""
        write = 'mkdir -p /etc/docker && echo "$1" >/etc/docker/daemon.json'
        self.run("sh", "-c", write, "sh", json.dumps(self.config))
        with self.log_path.open("wb") as log:
            self._process = subprocess.Popen(
                [*self.machine.prefix, "dockerd", f"--cgroup-parent=/{CGROUP}{os.getpid()}"],
                env=self._environment | self.variables,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=subprocess.STDOUT,
            )

    def wait_until_serving(self) -> None:
        wait_for(f"the engine of {self.host.name} answers", lambda: self.try_docker("version").returncode == 0)

    def has_met(self, other: Engine) -> bool:
        """Whether it can reach that one's containers."""
        return f"EventMemberJoin: {other.host.name} " in self.log()

    def ended(self) -> int | None:
        """Its exit code; None while it runs."""
        assert self._process is not None, f"the engine of {self.host.name} was never started"
        return self._process.poll()

    def stop(self) -> None:
        """As an administrator does; its containers end with it."""
        assert self._process is not None, f"the engine of {self.host.name} was never started"
        self.run("sh", "-c", "kill $(cat /run/docker.pid)")
        self._process.wait(COMMAND_S)

    def boot_machine(self) -> None:
        """As it was when it died; nothing runs yet."""
        self.machine = Machine(self.host.name, self.host.prefix, self._disk)

    def kill_machine(self) -> None:
        self.machine.kill()
        if self._process is not None:
            self._process.wait(COMMAND_S)

    def try_docker(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        return self.run("docker", *arguments)

    def start_docker(self, *arguments: str) -> subprocess.Popen[bytes]:
        return subprocess.Popen([*self.machine.prefix, "docker", *arguments], env=self._environment)

    def docker(self, *arguments: str) -> str:
        """What the command printed; it must succeed."""
        done = self.try_docker(*arguments)
        assert done.returncode == 0, f"{self.host.name}: docker {' '.join(arguments)}: {done.stderr}"
        return done.stdout.strip()

    def import_image(self, image: Path) -> None:
        self.docker("import", str(image), IMAGE)

    def networks(self) -> set[str]:
        """Names of the networks that it shares with the others."""
        shared = ("--filter=driver=overlay", "--filter=driver=pyconsul")
        return set(self.docker("network", "ls", *shared, "--format={{.Name}}").split())

    def run_container(self, name: str, network: str, *options: str) -> None:
        self.docker("run", "--detach", f"--name={name}", f"--network={network}", *options, IMAGE, "sleep", "3600")

    def run(self, *command: str, timeout_s: float = COMMAND_S) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [*self.machine.prefix, *command],
            env=self._environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=timeout_s,
            check=False,
        )


@contextlib.contextmanager
def engines_on(
    hosts: Sequence[Host], folder: Path, path: str, config: Callable[[Host], Mapping[str, object]]
) -> Iterator[list[Engine]]:
    """An engine for each host, not started yet. Nothing of them is left after the block, whatever happened."""
    remove_cgroups()
    engines: list[Engine] = []
    try:
        for host in hosts:
            engines.append(Engine(host, folder, path, config(host)))
        yield engines
    finally:
        for engine in engines:
            engine.kill_machine()
            engine.show_log()
        remove_cgroups()


@contextlib.contextmanager
def engine_with(image: Path, folder: Path, path: str) -> Iterator[Engine]:
    """One that runs, and has loaded that archive."""
    with hosts_in_namespaces(folder) as hosts, engines_on(hosts[:1], folder, path, lambda _: {}) as (engine,):
        engine.start()
        engine.wait_until_serving()
        engine.docker("load", f"--input={image}")
        yield engine


def remove_cgroups() -> None:
    """Removes the folders that ended containers left in each hierarchy: this test run's, and those of killed ones."""
    root = Path("/sys/fs/cgroup")
    for parent in {found.resolve() for found in [*root.glob(f"{CGROUP}*"), *root.glob(f"*/{CGROUP}*")]}:
        run = parent.name.removeprefix(CGROUP)
        is_own = run == str(os.getpid())
        if is_own or not Path("/proc", run).exists():
            # Another worker may be removing those of a killed run too, and its containers may not have ended.
            with contextlib.nullcontext() if is_own else contextlib.suppress(OSError):
                for folder in [*parent.glob("*/"), parent]:
                    folder.rmdir()


def with_cluster_store(host: Host) -> dict[str, object]:
    """The tutorial's options. The second host names its agent by the host's own address, which must work too."""
    address = host.address if host.name == "docker2" else "127.0.0.1"
    return {"cluster-store": f"consul://{address}:8500", "cluster-advertise": "ens33:2375"}
