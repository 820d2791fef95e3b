"""Servers to measure: how each is started, where it answers, how its URLs look. All on 127.x addresses of this run."""

import contextlib
import http.client
import json
import os
import random
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from ipaddress import IPv4Address
from pathlib import Path
from typing import Any, ClassVar

from compat.real_consul.consul_release import require_inlining

START_SECONDS_MAX = 40.0
HTTPS_PORT = 8501
MANAGEMENT_TOKEN = "11111111-2222-3333-4444-555555555555"


def require(**packages: str) -> None:
    """Raises SystemExit unless these programs are installed. The values are Debian's packages."""
    for program, package in packages.items():
        if shutil.which(program) is None:
            raise SystemExit(f"{program} is not installed (Debian: {package})")


def processor_seconds_of(pid: int) -> float:
    """What the process has used so far, in user space and in the kernel (Linux)."""
    return time.clock_gettime(~pid << 3 | 2)  # the clock of clock_getcpuclockid(3)


class PeerProcess:
    """One process of a peer. ``address`` is the host part; all servers of a peer use the same ports."""

    def __init__(self, address: str, http_port: int, command: list[str], log: Path, token: str = "") -> None:
        self.headers = {"X-Consul-Token": token} if token else {}
        self.address = address
        self.http_port = http_port
        self.command = command
        self.log = log
        self.process: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        with self.log.open("ab") as log:
            quiet = {**os.environ, "CHECKPOINT_DISABLE": "1"}  # Consul would ask its makers for updates
            self.process = subprocess.Popen(self.command, env=quiet, stdout=log, stderr=log, stdin=subprocess.DEVNULL)

    def kill(self, number: signal.Signals = signal.SIGKILL) -> None:
        if self.process is not None and self.process.poll() is None:
            self.process.send_signal(number)
            self.process.wait()

    def rss_bytes(self, peak: bool = False) -> int:
        """Resident memory now, or its peak since ``forget_peak`` (Linux)."""
        assert self.process is not None
        name = "VmHWM:" if peak else "VmRSS:"
        for line in Path(f"/proc/{self.process.pid}/status").read_text().splitlines():
            if line.startswith(name):
                return int(line.split()[1]) * 1024
        raise RuntimeError(f"no {name}")

    def processor_seconds(self) -> float:
        assert self.process is not None
        return processor_seconds_of(self.process.pid)

    def forget_peak(self) -> None:
        """Peaks count from now on (proc(5), clear_refs)."""
        assert self.process is not None
        Path(f"/proc/{self.process.pid}/clear_refs").write_text("5")

    def request(self, method: str, path: str, body: bytes | None = None, timeout: float = 10.0) -> tuple[int, bytes]:
        connection = http.client.HTTPConnection(self.address, self.http_port, timeout=timeout)
        try:
            kind = {"Content-Type": "application/x-www-form-urlencoded"} if method == "PUT" else {}
            connection.request(method, path, body, self.headers | kind)
            answer = connection.getresponse()
            return answer.status, answer.read()
        finally:
            connection.close()

    def call(self, method: str, path: str, body: object = None, on: http.client.HTTPConnection | None = None) -> Any:
        """JSON in and out, on a new connection unless one is given. Raises RuntimeError unless the status is 200."""
        encoded = None if body is None else json.dumps(body).encode()
        if on is None:
            status, answer = self.request(method, path, encoded)
        else:
            on.request(method, path, encoded, self.headers)
            response = on.getresponse()
            status, answer = response.status, response.read()
        if status != 200:
            raise RuntimeError(f"{method} {path} at {self.address}: {status} {answer[:200]!r}")
        return json.loads(answer or "null")


class Peer:
    """A kind of server. ``modes``: query strings of its reads by our names (default, consistent)."""

    name = ""
    modes: ClassVar[dict[str, str]] = {}
    with_https = False
    """Set this before ``running`` to have the same API with TLS, on ``HTTPS_PORT``."""
    token = ""
    """Sent with each request, if there is one."""
    first_address = ""
    """Of the servers; empty: any in 127.64.0.0/10."""
    poll_seconds = 0.005
    """The pause before ``wait_for_write`` tries again."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.servers: list[PeerProcess] = []
        some = f"127.{random.randint(64, 120)}.{random.randint(1, 250)}.1"
        self._first = IPv4Address(self.first_address or some)

    def address(self, number: int) -> str:
        return str(self._first + number)

    def skip_addresses(self, count: int) -> None:
        """Leaves so many to other peers that run at the same time."""
        self._first += count

    def commands(self, count: int) -> list[list[str]]:
        raise NotImplementedError

    def key_path(self, key: str) -> str:
        raise NotImplementedError

    def put_body(self, value: bytes) -> bytes:
        return value

    def is_leader(self, server: PeerProcess) -> bool:
        raise NotImplementedError

    @property
    def http_port(self) -> int:
        raise NotImplementedError

    @contextlib.contextmanager
    def running(self, count: int) -> Iterator[list[PeerProcess]]:
        """Fresh servers that have taken a write."""
        self.folder.mkdir(parents=True, exist_ok=True)
        self.servers = [
            PeerProcess(self.address(number), self.http_port, command, self.folder / f"{number}.log", self.token)
            for number, command in enumerate(self.commands(count))
        ]
        try:
            for server in self.servers:
                server.start()
            for server in self.servers:
                self.wait_for_write(server)
            yield self.servers
        finally:
            for server in self.servers:
                server.kill()

    def wait_for_write(self, server: PeerProcess, seconds_max: float = START_SECONDS_MAX) -> None:
        """Returns when a write through this server succeeded."""
        deadline = time.monotonic() + seconds_max
        while time.monotonic() < deadline:
            with contextlib.suppress(OSError, http.client.HTTPException):
                status, _ = server.request("PUT", self.key_path("ready"), self.put_body(b"x"), 5.0)
                if status in (200, 201):
                    return
            time.sleep(self.poll_seconds)
        raise RuntimeError(f"{self.name} at {server.address} took no write; log: {server.log}")

    def leader_and_follower(self) -> tuple[PeerProcess, PeerProcess]:
        leader = next(server for server in self.servers if self.is_leader(server))
        return leader, next(server for server in self.servers if server is not leader)


class Pyconsul(Peer):
    """The agents of this checkout."""

    name = "pyconsul"
    modes: ClassVar[dict[str, str]] = {"default": "", "consistent": "?consistent"}
    flags: Sequence[str] = ()
    """Further ones, for the agents that start from now on."""

    def program(self) -> list[str]:
        return [sys.executable, "-m", "pyconsul_cli"]

    def commands(self, count: int) -> list[list[str]]:
        commands = []
        for number in range(count):
            address = self.address(number)
            commands.append(
                [
                    *self.program(), "agent", "-server", f"-bootstrap-expect={count}", f"-node=bench{number}",
                    f"-data-dir={self.folder / str(number)}", f"-bind={address}", f"-client={address}",
                    "-log-level=warn", "-hcl=limits { http_max_conns_per_client = 4000 }", *self.flags,
                    *(self._https_flags() if self.with_https else []),
                    *([] if count == 1 else [f"-retry-join={self.address(0)}", f"-retry-join={self.address(1)}"]),
                ]
            )  # fmt: skip
        return commands

    @contextlib.contextmanager
    def joining_agent(self, token: str = "", is_server: bool = False) -> Iterator[PeerProcess]:
        """One that has just been started, and will join the running servers."""
        count = len(self.servers)
        words = self.commands(count + 1)[count]
        unwanted = ("-bootstrap-expect",) if is_server else ("-bootstrap-expect", "-server")
        command = [word for word in words if word.partition("=")[0] not in unwanted]
        agent = PeerProcess(self.address(count), self.http_port, command, self.folder / "joining.log", token)
        try:
            agent.start()
            yield agent
        finally:
            agent.kill()

    @contextlib.contextmanager
    def client_agent(self, token: str = "") -> Iterator[PeerProcess]:
        """One that has joined the running servers and forwarded a write."""
        with self.joining_agent(token) as agent:
            self.wait_for_write(agent)
            yield agent

    def _https_flags(self) -> list[str]:
        for arguments in (["ca", "create"], ["cert", "create", "-server"]):
            subprocess.run([*self.program(), "tls", *arguments], cwd=self.folder, check=True, stdout=subprocess.DEVNULL)
        names = [f"{self.folder}/dc1-server-consul-0{kind}.pem" for kind in ("", "-key")]
        pair = 'cert_file = "{}" key_file = "{}"'.format(*names)
        return [f"-hcl=ports {{ https = {HTTPS_PORT} }} tls {{ https {{ {pair} }} }}"]

    def key_path(self, key: str) -> str:
        return f"/v1/kv/{key}"

    def is_leader(self, server: PeerProcess) -> bool:
        _, body = server.request("GET", "/v1/status/leader")
        return str(json.loads(body)).startswith(f"{server.address}:")

    @property
    def http_port(self) -> int:
        return 8500


class Installed(Pyconsul):
    """A program with the same flags and API that somebody has (``--peer NAME=PATH``)."""

    def __init__(self, folder: Path, path: str) -> None:
        super().__init__(folder)
        self._path = path

    def program(self) -> list[str]:
        return [self._path]


class Consul(Installed):
    name = "consul"
    QUIET = "-hcl=disable_update_check = true"

    def commands(self, count: int) -> list[list[str]]:
        return [[*command, self.QUIET] for command in super().commands(count)]


class Release(Installed):
    """Another version or build of pyconsul."""

    name = "release"


class Etcd(Peer):
    """Debian's etcd 3.4 by its v2 HTTP API; every read is a quorum read, as Consul's default ones are the leader's."""

    name = "etcd"
    modes: ClassVar[dict[str, str]] = {"default": "?quorum=true", "consistent": "?quorum=true"}

    def commands(self, count: int) -> list[list[str]]:
        cluster = ",".join(f"n{number}=http://{self.address(number)}:2380" for number in range(count))
        return [
            [
                "etcd", "--enable-v2=true", f"--name=n{number}", f"--data-dir={self.folder / str(number)}",
                f"--listen-peer-urls=http://{self.address(number)}:2380",
                f"--initial-advertise-peer-urls=http://{self.address(number)}:2380",
                f"--listen-client-urls=http://{self.address(number)}:2379",
                f"--advertise-client-urls=http://{self.address(number)}:2379",
                f"--initial-cluster={cluster}", "--log-level=error",
            ]
            for number in range(count)
        ]  # fmt: skip

    def key_path(self, key: str) -> str:
        return f"/v2/keys/{key}"

    def put_body(self, value: bytes) -> bytes:
        return b"value=" + value

    def is_leader(self, server: PeerProcess) -> bool:
        _, body = server.request("GET", "/v2/stats/self")
        return bool(json.loads(body)["state"] == "StateLeader")

    @property
    def http_port(self) -> int:
        return 2379


PeerMaker = Callable[[Path], Peer]


def peer_makers(extra: list[str]) -> dict[str, PeerMaker]:
    """All peers of a run. ``extra``: ``consul=PATH``, or a pyconsul by any other name. Raises SystemExit."""
    makers: dict[str, PeerMaker] = {"pyconsul": Pyconsul, "etcd": Etcd}
    for text in extra:
        name, _, path = text.partition("=")
        if name in makers or not os.access(path, os.X_OK):
            raise SystemExit(f"--peer {text}: give a new name and the path of a program, as in consul=/usr/bin/consul")
        require_inlining(path)
        makers[name] = partial(Consul if name == "consul" else Release, path=path)
    return makers
