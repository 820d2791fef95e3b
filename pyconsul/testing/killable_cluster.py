"""Provides ``cluster()``, which runs three server processes, to test how a program copes with losing some.

with pyconsul.testing.cluster() as consul:
    consul.client.kv["greeting"] = "hello"
    consul.leader.kill()
    assert consul.client.kv["greeting"] == b"hello"  # the others go on
"""

import os
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import cached_property
from http.client import HTTPException
from pathlib import Path
from shutil import rmtree
from tempfile import mkdtemp

from pyconsul.client.blocking import Client
from pyconsul.system.forks import Owner
from pyconsul.testing.processes import AddressBlock, AgentProcess, Cluster, wait_for

ANSWER_S = 2.0
"""A server that does not respond within this time counts as frozen."""
PROGRAM = (sys.executable, "-m", "pyconsul.testing.cut_agent")


class TestedServer:
    """One server process of a ``TestCluster``. ``name`` is its node name, and ``url`` the URL of its HTTP API."""

    __test__ = False  # Keeps pytest from collecting this class as a test.

    def __init__(self, process: AgentProcess, cut_file: Path) -> None:
        self._process = process
        self._cut_file = cut_file
        self.name = process.name
        self.url = process.http_url
        self._cut_off(set())
        process.command = [*PROGRAM, str(cut_file)]

    def __repr__(self) -> str:
        return f"<{self.name} {self.url} {'running' if self.running else 'stopped'}>"

    @cached_property
    def client(self) -> Client:
        """A blocking ``Client`` that connects to this server only."""
        return Client(self.url)

    @property
    def running(self) -> bool:
        """Whether the server's process is running. A frozen server counts as running."""
        return self._process.running

    @property
    def log(self) -> str:
        """The text of the server's log so far."""
        return self._process.log()

    def kill(self) -> None:
        """Kills the server's process with SIGKILL, to simulate a crash. Its data stays."""
        self._process.kill9()

    def start(self) -> None:
        """Starts the stopped server again with its data, and waits until its HTTP API responds."""
        self._process.start()

    def restart(self) -> None:
        """Stops the server gracefully if it is running, and starts it again with its data."""
        if self.running:
            self._process.terminate()
        self.start()

    def freeze(self) -> None:
        """Suspends the server's process with SIGSTOP until ``resume``, to simulate a hang.

        Its connections stay open.
        """
        self._process.pause()

    def resume(self) -> None:
        """Continues the server's process with SIGCONT after ``freeze``."""
        self._process.resume()

    def _leader(self) -> str:
        """Asks this server for the leader's IP address. Returns "" if it knows no leader or does not respond."""
        with suppress(OSError, HTTPException):
            response = self._process.request("GET", "/v1/status/leader", timeout_s=ANSWER_S)
            return str(response.json()).rpartition(":")[0] if response.status == 200 else ""
        return ""

    def _cut_off(self, addresses: set[str]) -> None:
        new = self._cut_file.with_suffix(".new")
        new.write_text("\n".join(addresses))
        new.replace(self._cut_file)


class TestCluster:
    """A ``pyconsul.testing.TestCluster`` is a cluster of server processes that tests can kill, freeze and partition.

    Get one from the fixture ``consul_cluster``, or without pytest from ``with pyconsul.testing.cluster() as cluster:``.
    That function takes ``size``, the number of servers (3 by default), and ``within``, the parent directory for their
    data (by default the system's temporary directory).

    ``servers`` lists the cluster's servers. ``url`` and ``address`` (``host:port``) name the HTTP API of one of them.
    Unless the cluster has only one server, that server is not the first leader, so that ``url`` and ``address`` still
    work after ``leader.kill()``.

    Each server listens on a loopback address of its own. On macOS, you must add these addresses first: until then,
    starting the cluster raises an OSError whose message has the command that adds them.
    """

    __test__ = False  # Keeps pytest from collecting this class as a test.

    def __init__(self, folder: Path, size: int = 3) -> None:
        if sys.platform == "win32":
            raise RuntimeError("clusters for tests need Linux or macOS")
        self._cluster = Cluster(folder, size, block=AddressBlock(size))
        self.servers = [TestedServer(agent, folder / f"{agent.name}.cut") for agent in self._cluster.agents]
        # This pipe is the servers' stdin. They exit when it closes, even if the test process is killed.
        self._pipe = os.pipe()
        for agent in self._cluster.agents:
            agent.stdin = self._pipe[0]
        self.address = self.url = ""

    def _start(self) -> None:
        self._cluster.start()
        self.url = (self.followers or self.servers)[0].url
        self.address = self.url.removeprefix("http://")

    def _close(self) -> None:
        for server in self.servers:
            if "client" in vars(server):
                server.client.close()
        for agent in self._cluster.agents:
            agent.close()
        for end in self._pipe:
            os.close(end)
        self._cluster.block.release()

    @cached_property
    def client(self) -> Client:
        """A blocking ``Client`` that connects to the server at ``url``."""
        return next(server.client for server in self.servers if server.url == self.url)

    @property
    def leader(self) -> TestedServer:
        """The current leader: the server that a quorum, including itself, reports as the leader.

        Reading it waits for an election, and raises AssertionError if there is no leader after about a minute.
        """

        def elected() -> TestedServer | None:
            named = [server._leader() for server in self.servers]
            for server, host in zip(self.servers, named, strict=True):
                if host == server._process.address and named.count(host) > len(named) // 2:
                    return server
            return None

        return wait_for("a majority of the servers has a leader", elected)

    @property
    def followers(self) -> list[TestedServer]:
        """All servers but the leader, including stopped ones. Reading it waits for an election, as ``leader`` does."""
        leader = self.leader
        return [server for server in self.servers if server is not leader]

    @contextmanager
    def partition(self, *servers: TestedServer) -> Iterator[None]:
        """Returns a context manager that cuts the network between ``servers`` and the others during a ``with`` block.

        Clients still reach all servers. If one side has a quorum, the block begins once that side has a leader. Raises
        ValueError if a side is empty.
        """
        others = [server for server in self.servers if server not in servers]
        if not servers or not others:
            raise ValueError("a partition has servers on both sides")
        for side, other in ((servers, others), (others, servers)):
            for server in side:
                server._cut_off({each._process.address for each in other})
        try:
            larger = max(servers, others, key=len)
            if sum(server.running for server in larger) > len(self.servers) // 2:
                wait_for("the larger side has a leader of its own", lambda: self.leader in larger)
            yield
        finally:
            for server in self.servers:
                server._cut_off(set())

    def restart(self) -> None:
        """Stops all running servers, starts every server with its data, and waits until they form a cluster again."""
        for server in self.servers:
            if server.running:
                server._process.terminate()
        for server in self.servers:
            server._process.start(wait=False)
        self.wait_until_whole()

    def wait_until_whole(self) -> None:
        """Waits until all running servers have found each other and a leader."""
        for server in self.servers:
            if server.running:
                server._process.wait_until_serving()
        self._cluster.wait_until_whole()


@contextmanager
def cluster(size: int = 3, within: Path | None = None) -> Iterator[TestCluster]:
    """Runs a ``TestCluster`` during a ``with`` block, then stops it and deletes its data.

    ``size`` is the number of servers, each on its own loopback address. Three tolerate the loss of one, five that of
    two. ``within`` is the parent directory for the data, by default the system's temporary directory; choose one that
    is cleaned up even if the process is killed.

    Raises RuntimeError on Windows.
    """
    owner, cleanup = Owner(), ExitStack()
    try:
        folder = mkdtemp(prefix="pyconsul-", dir=within)
        cleanup.callback(rmtree, folder)
        found = TestCluster(Path(folder), size)
        cleanup.callback(found._close)
        found._start()
        yield found
    finally:
        if not owner.is_inherited:
            cleanup.close()
