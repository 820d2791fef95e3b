"""Runs real agents as child processes, each on its own loopback address, for tests.

    with Cluster(folder, size=3) as cluster:
        cluster.start()
        cluster.agents[0].kv_put("a", b"1")
        cluster.leader().kill9()

Each cluster takes a free block 127.A.B.0/24 of loopback, so every agent has Consul's default ports on an address of its
own and clusters of parallel test runs do not collide. Data and logs are in ``folder``. The ends of the logs are written
to stdout when the cluster is closed, which pytest shows for failed tests. Every wait has a deadline, and its error
says what was expected.
"""

import contextlib
import errno
import http.client
import json
import os
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from time import thread_time
from types import TracebackType
from typing import Any

from pyconsul.gossip.member import ALIVE
from pyconsul.logs.loop_watchdog import MESSAGE as BLOCKED
from pyconsul.model.catalog import SERF_CHECK_ID
from pyconsul.system.clock import SystemClock, system_random
from pyconsul.system.loopback import is_missing, missing_advice

CLOCK = SystemClock()

DEADLINE_S = 60.0
POLL_EVERY_S = 0.02
POLL_EVERY_S_MAX = 0.1
_PAUSE_PER_CPU_SECOND = 4
_COSTLY_POLL_EVERY_S_MAX = 0.5
"""The longest pause after a CPU-heavy probe, such as a CLI command, which competes with the process that it polls."""
RESERVATION_PORT = 8299
BLOCK_SIZE = 254
HTTP_PORT = 8500
LOG_TAIL_LINES = 40
BLOCKED_MS_MAX = 100
"""Twice the threshold at which an agent logs a stall of its event loop. For longer stalls, see ``is_too_long``."""
BLOCKED_SORTED_MAX = 200_000
"""An idle machine takes about BLOCKED_MS_MAX to create and sort this many strings."""
PYCONSUL = (sys.executable, "-m", "pyconsul_cli")


class WaitedTooLong(AssertionError):
    """A deadline has passed. The message says what was expected and what was found."""


def wait_for[T](what: str, probe: Callable[[], T | None], deadline_s: float = DEADLINE_S) -> T:
    """Calls ``probe`` until it returns a truthy value, and returns that value. The pauses grow as the wait goes on.

    OSError, http.client.HTTPException, AssertionError and JSONDecodeError (as from the body of an error response) count
    as "not yet". Raises WaitedTooLong at the deadline.
    """
    began = CLOCK.monotonic()
    last: object = None
    while True:
        cpu_before = _cpu_seconds()
        try:
            last = probe()
            if last:
                return last
        except (OSError, http.client.HTTPException, AssertionError, json.JSONDecodeError) as error:
            last = error
        waited_s = CLOCK.monotonic() - began
        if waited_s >= deadline_s:
            raise WaitedTooLong(f"{what}: not within {deadline_s:.0f} s; last seen: {last!r}")
        usual = min(max(POLL_EVERY_S, waited_s / 10), POLL_EVERY_S_MAX)
        by_cost = min(_PAUSE_PER_CPU_SECOND * (_cpu_seconds() - cpu_before), _COSTLY_POLL_EVERY_S_MAX)
        threading.Event().wait(max(usual, by_cost))


def _cpu_seconds() -> float:
    """Returns the CPU time used by this thread and by the child processes that have ended."""
    times = os.times()
    return thread_time() + times.children_user + times.children_system


class AddressBlock:
    """A block of loopback addresses, 127.A.B.1–254, that a bound socket reserves for one test run until ``release``.

    On systems where loopback addresses must be added by hand, the block is the first free one of 127.0.1, 127.0.2 and
    so on. If any of its first ``size`` addresses is missing, an OSError explains how to add them.
    """

    def __init__(self, size: int = BLOCK_SIZE) -> None:
        choose = system_random()
        for attempt in range(1, BLOCK_SIZE + 1):
            self.prefix = f"127.{choose.randint(2, 254)}.{choose.randint(1, 254)}"
            if is_missing(self.address(1)):
                self.prefix = f"127.0.{attempt}"
                if advice := missing_advice(map(self.address, range(1, size + 1))):
                    raise OSError(errno.EADDRNOTAVAIL, advice)
            self._held = socket.socket()
            try:
                self._held.bind((self.address(1), RESERVATION_PORT))
                return
            except OSError:
                self._held.close()
        raise OSError("no free block of loopback addresses found")

    def address(self, number: int) -> str:
        return f"{self.prefix}.{number}"

    def release(self) -> None:
        self._held.close()

    def __enter__(self) -> AddressBlock:
        return self

    def __exit__(self, *_: object) -> None:
        self.release()


@dataclass(frozen=True)
class Response:
    """An HTTP response; header names are lower case."""

    status: int
    headers: dict[str, str]
    body: bytes

    def json(self) -> Any:
        return json.loads(self.body)


def request(
    address: str,
    method: str,
    path: str,
    body: bytes = b"",
    timeout_s: float = 15.0,
    port: int = HTTP_PORT,
    token: str = "",
) -> Response:
    """Sends one HTTP request on a new connection. Raises OSError or http.client.HTTPException."""
    connection = http.client.HTTPConnection(address, port, timeout=timeout_s)
    try:
        connection.request(method, path, body=body or None, headers={"X-Consul-Token": token} if token else {})
        response = connection.getresponse()
        headers = {name.lower(): value for name, value in response.getheaders()}
        return Response(response.status, headers, response.read())
    finally:
        connection.close()


class AgentProcess:
    """A ``pyconsul agent`` child process, which can be stopped and restarted with its data any number of times.

    ``arguments`` follow the word ``agent``. ``prefix`` precedes the program, as in ``ip netns exec NAME``.
    """

    _popen = subprocess.Popen[bytes]

    def __init__(
        self,
        name: str,
        address: str,
        folder: Path,
        arguments: Sequence[str],
        prefix: Sequence[str] = (),
        program: Sequence[str] = PYCONSUL,
    ) -> None:
        self.name, self.address, self.folder = name, address, folder
        self.arguments = list(arguments)
        self.command = [*prefix, *program, "agent"]
        self.token = ""
        """The default ACL token for the requests that tests send to this agent."""
        self.stdin = subprocess.DEVNULL
        self.log_path = folder / f"{name}.log"
        self.process: subprocess.Popen[bytes] | None = None
        folder.mkdir(parents=True, exist_ok=True)

    @property
    def data_dir(self) -> Path:
        return self.folder / f"{self.name}-data"

    @property
    def http_url(self) -> str:
        return f"http://{self.address}:{HTTP_PORT}"

    @property
    def running(self) -> bool:
        return self.process is not None and self.process.poll() is None

    @property
    def pid(self) -> int:
        assert self.process is not None, f"{self.name} was never started"
        return self.process.pid

    def log(self) -> str:
        """Returns everything that the agent has printed, across all of its restarts."""
        return self.log_path.read_text(errors="replace") if self.log_path.exists() else ""

    def start(self, wait: bool = True) -> None:
        """Starts the process and, if ``wait`` is true, waits until it answers HTTP requests."""
        assert not self.running, f"{self.name} is running"
        with self.log_path.open("ab") as log:
            self.process = self._popen([*self.command, *self.arguments], stdin=self.stdin, stdout=log, stderr=log)
        if wait:
            self.wait_until_serving()

    def wait_until_serving(self) -> None:
        def serves() -> bool:
            if not self.running:
                raise RuntimeError(f"{self.name} ended with {self.exit_code()}:\n{self.log()[-3000:]}")
            # A 404 counts too, because early versions lack this endpoint.
            return self.request("GET", "/v1/agent/version").status in (200, 404)

        wait_for(f"{self.name} answers HTTP requests", serves)

    def exit_code(self) -> int | None:
        return self.process.poll() if self.process is not None else None

    def wait_exit(self, deadline_s: float = DEADLINE_S) -> int:
        """Waits for the process to end, and returns its exit code, which is negative if a signal killed it."""
        assert self.process is not None, f"{self.name} was never started"
        try:
            return self.process.wait(deadline_s)
        except subprocess.TimeoutExpired:
            raise WaitedTooLong(f"{self.name} ends: not within {deadline_s:.0f} s") from None

    def signal(self, number: signal.Signals) -> None:
        os.kill(self.pid, number)

    def kill9(self) -> None:
        """Sends SIGKILL, and waits for the process to exit."""
        self.signal(signal.SIGKILL)
        self.wait_exit()

    def terminate(self) -> int:
        """Sends SIGTERM, waits for the process to exit, and returns its exit code."""
        self.signal(signal.SIGTERM)
        return self.wait_exit()

    def interrupt(self) -> int:
        """Sends SIGINT, waits for the process to exit, and returns its exit code."""
        self.signal(signal.SIGINT)
        return self.wait_exit()

    def pause(self) -> None:
        """Suspends the process with SIGSTOP. Its connections stay open."""
        self.signal(signal.SIGSTOP)

    def resume(self) -> None:
        self.signal(signal.SIGCONT)

    def restart(self) -> None:
        """Stops the agent with SIGTERM, and starts it again with the same data."""
        self.terminate()
        self.start()

    def request(
        self, method: str, path: str, body: bytes = b"", timeout_s: float = 15.0, token: str | None = None
    ) -> Response:
        return request(self.address, method, path, body, timeout_s, token=self.token if token is None else token)

    def kv_put(self, key: str, value: bytes) -> None:
        """Writes a KV key through this agent. Raises AssertionError, showing the response, if the write fails."""
        response = self.request("PUT", f"/v1/kv/{key}", value)
        assert (response.status, response.body.strip()) == (200, b"true"), f"PUT {key} at {self.name}: {response}"

    def kv_get(self, key: str, consistency: str = "") -> bytes | None:
        """Reads a KV key's value, or returns None if it does not exist. Raises AssertionError for an error response."""
        response = self.request("GET", f"/v1/kv/{key}?raw" + (f"&{consistency}" if consistency else ""))
        if response.status == 404:
            return None
        assert response.status == 200, f"GET {key} at {self.name}: {response}"
        return response.body

    def leader_address(self) -> str:
        """Returns the leader's RPC address (``host:port``) according to this agent, or "" if it knows no leader."""
        response = self.request("GET", "/v1/status/leader")
        return str(response.json()) if response.status == 200 else ""

    def wait_for_leader(self) -> str:
        return wait_for(f"{self.name} knows a leader", self.leader_address)

    def members(self) -> dict[str, int]:
        """Returns the status of each gossip member by name: 1 is alive, 2 leaving, 3 left and 4 failed."""
        response = self.request("GET", "/v1/agent/members")
        assert response.status == 200, f"members at {self.name}: {response}"
        return {member["Name"]: member["Status"] for member in response.json()}

    def voters(self) -> set[str]:
        """Returns the node names of the Raft voters."""
        response = self.request("GET", "/v1/operator/raft/configuration")
        assert response.status == 200, f"raft configuration at {self.name}: {response}"
        return {server["Node"] for server in response.json()["Servers"] if server["Voter"]}

    def catalog(self) -> set[str]:
        """Returns the names of the nodes in the catalog."""
        response = self.request("GET", "/v1/catalog/nodes")
        assert response.status == 200, f"catalog at {self.name}: {response}"
        return {node["Node"] for node in response.json()}

    def healthy_nodes(self) -> set[str]:
        """Returns the names of the nodes whose serfHealth check is passing, which a session requires by default."""
        response = self.request("GET", "/v1/health/state/passing")
        assert response.status == 200, f"checks at {self.name}: {response}"
        return {check["Node"] for check in response.json() if check["CheckID"] == SERF_CHECK_ID}

    def close(self) -> None:
        """Ends the process, whatever state it is in."""
        if self.running:
            with contextlib.suppress(ProcessLookupError):
                self.signal(signal.SIGKILL)
                self.signal(signal.SIGCONT)
            self.wait_exit()

    def show_log(self) -> None:
        lines = self.log().splitlines()
        sys.stdout.write(f"\n--- {self.name} {self.address}, {len(lines)} lines in {self.log_path}\n")
        blocks = sorted((line for line in lines if BLOCKED in line), key=blocked_ms)
        # Print the log's tail, and then the line about the longest event loop stall, which tests/conftest.py looks for.
        sys.stdout.write("\n".join(lines[-LOG_TAIL_LINES:] + blocks[-1:]) + "\n")


class Cluster:
    """A cluster of server processes named ``docker1``, ``docker2``, … at the addresses .1, .2, … of a loopback block.

    ``extra`` holds additional flags for all agents. ``token`` is the ACL token that the tests' requests carry.
    """

    def __init__(
        self,
        folder: Path,
        size: int = 3,
        extra: Sequence[str] = (),
        expect: int | None = None,
        token: str = "",
        block: AddressBlock | None = None,
    ) -> None:
        self.folder = folder
        self.block = block or AddressBlock()
        self.extra = list(extra)
        self.token = token
        self.expect = size if expect is None else expect
        self.agents = [self.new_agent(number) for number in range(1, size + 1)]
        self.clients: list[AgentProcess] = []
        """The client agents that ``new_client`` has created."""
        self._more: list[AgentProcess] = []

    def new_agent(self, number: int, extra: Sequence[str] = ()) -> AgentProcess:
        """Creates a server without starting it or adding it to ``agents``. Pass it to ``add`` to have it cleaned up."""
        name, address = f"docker{number}", self.block.address(number)
        agent = AgentProcess(name, address, self.folder, [])
        agent.token = self.token
        agent.arguments = ["-server", "-bootstrap-expect", str(self.expect), "-data-dir", str(agent.data_dir)]
        agent.arguments += ["-node", name, "-bind", address, "-client", address, *self.extra, *extra]
        # With ACLs, join by flag: a join over HTTP needs the token, which is not valid until there is a leader.
        if self.token and number > 1:
            agent.arguments += ["-retry-join", self.block.address(1)]
        return agent

    def new_client(self, number: int, extra: Sequence[str] = (), name: str = "") -> AgentProcess:
        """Creates a client agent that joins the first server once it is started. The cluster cleans it up."""
        name, address = name or f"client{number}", self.block.address(number)
        agent = AgentProcess(name, address, self.folder, [])
        agent.token = self.token
        agent.arguments = ["-data-dir", str(agent.data_dir), "-node", name, "-bind", address, "-client", address]
        agent.arguments += ["-retry-join", self.agents[0].address, *self.extra, *extra]
        self.clients.append(agent)
        return self.add(agent)

    def add(self, agent: AgentProcess) -> AgentProcess:
        self._more.append(agent)
        return agent

    def __enter__(self) -> Cluster:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()
        if error is None:
            assert_never_blocked(self.agents + self._more)

    def close(self) -> None:
        for agent in self.agents + self._more:
            agent.close()
            agent.show_log()
        self.block.release()

    def start(self) -> None:
        """Starts and joins all servers, and waits until they have a leader, are voters and are in the catalog."""
        for agent in self.agents:
            agent.start(wait=False)
        for agent in self.agents:
            agent.wait_until_serving()
        for agent in () if self.token else self.agents[1:]:
            response = agent.request("PUT", f"/v1/agent/join/{self.agents[0].address}")
            assert response.status == 200, f"{agent.name} joins {self.agents[0].address}: {response}"
        self.wait_until_whole()

    def wait_until_whole(self) -> None:
        """Waits until all running agents know a leader, see each other as alive and are in the catalog.

        It also waits until all running servers are voters.
        """
        running = [agent for agent in self.agents + self._more if agent.running]
        names = {agent.name for agent in running}
        for agent in running:
            agent.wait_for_leader()
            wait_for(f"{agent.name} sees {sorted(names)} alive", partial(sees, agent, names))
        first = running[0]
        servers = names - {client.name for client in self.clients}
        wait_for(f"{sorted(servers)} vote", lambda: first.voters() >= servers)
        wait_for(f"{sorted(names)} are in the catalog", lambda: first.healthy_nodes() >= names)

    def leader(self) -> AgentProcess:
        """Waits until all running servers agree on a running leader, and returns that leader."""

        def agreed() -> AgentProcess | None:
            running = [agent for agent in self.agents if agent.running]
            hosts = {agent.leader_address().rpartition(":")[0] for agent in running}
            return next((agent for agent in running if hosts == {agent.address}), None)

        return wait_for("all running agents name one running leader", agreed)

    def followers(self) -> list[AgentProcess]:
        leader = self.leader()
        return [agent for agent in self.agents if agent.running and agent is not leader]

    def assert_no_tracebacks(self) -> None:
        for agent in self.agents + self._more:
            assert "Traceback (most recent call last)" not in agent.log(), f"{agent.name}:\n{agent.log()[-5000:]}"


def assert_never_blocked(agents: Sequence[AgentProcess]) -> None:
    """Fails if the log of any agent reports a long stall of its event loop, as ``is_too_long`` defines it."""
    for agent in agents:
        lines = [line for line in agent.log().splitlines() if BLOCKED in line]
        long = [line for line in lines if is_too_long(blocked_ms(line))]
        assert not long, f"the event loop of {agent.name} was blocked:\n" + "\n".join(long)


def is_too_long(ms: float) -> bool:
    """Returns whether an event loop stall was longer than both BLOCKED_MS_MAX and a reference workload run here.

    The workload's CPU time scales the threshold, since the same work takes several times as long on a slow or busy
    machine.
    """
    if ms <= BLOCKED_MS_MAX:
        return False
    began = thread_time()
    sorted(str(number * 7919 % BLOCKED_SORTED_MAX) for number in range(BLOCKED_SORTED_MAX))
    return ms > (thread_time() - began) * 1000


def blocked_ms(line: str) -> int:
    """Extracts the duration in milliseconds from a text or JSON log line about a blocked event loop."""
    if line.startswith("{"):
        return int(json.loads(line)["ms"])
    return int(line.partition(" ms=")[2].partition(" ")[0])


@contextlib.contextmanager
def whole_cluster(folder: Path, size: int = 3, extra: Sequence[str] = (), token: str = "") -> Iterator[Cluster]:
    """Runs a started and fully joined cluster during a ``with`` block.

    Unless the block raised, it asserts afterwards that no log shows a traceback or a long stall of the event loop.
    """
    with Cluster(folder, size, extra, token=token) as cluster:
        cluster.start()
        yield cluster
    cluster.assert_no_tracebacks()


def sees(agent: AgentProcess, names: set[str]) -> bool:
    """Returns whether ``agent`` sees all the named gossip members as alive."""
    return {name for name, status in agent.members().items() if status == ALIVE} >= names
