"""``cluster()``: three servers as processes, for tests of what a program does when some of them are lost. Linux only.

with pyconsul.testing.cluster() as consul:
    consul.client.kv["greeting"] = "hello"
    consul.leader.kill()
    assert consul.client.kv["greeting"] == b"hello"  # the others go on
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import cached_property
from http.client import HTTPException
from pathlib import Path
from tempfile import TemporaryDirectory

from pyconsul.client.blocking import Client
from pyconsul.testing.processes import AgentProcess, Cluster, wait_for

ANSWER_S = 2.0
"""A server that does not respond within this time counts as frozen."""
PROGRAM = (sys.executable, "-m", "pyconsul.testing.cut_agent")


class TestedServer:
    """One server of the cluster."""

    __test__ = False  # not a class of tests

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
        return Client(self.url)

    @property
    def running(self) -> bool:
        return self._process.running

    @property
    def log(self) -> str:
        return self._process.log()

    def kill(self) -> None:
        """Kills it with SIGKILL, like a crash."""
        self._process.kill9()

    def start(self) -> None:
        """Starts it again, with its data."""
        self._process.start()

    def restart(self) -> None:
        """Stops it gracefully if it runs, and starts it again."""
        if self.running:
            self._process.terminate()
        self.start()

    def freeze(self) -> None:
        """Suspends it with SIGSTOP, with its connections open, until ``resume``."""
        self._process.pause()

    def resume(self) -> None:
        self._process.resume()

    def _leader(self) -> str:
        """The address of the leader that it knows; empty if there is none, or no response."""
        with suppress(OSError, HTTPException):
            response = self._process.request("GET", "/v1/status/leader", timeout_s=ANSWER_S)
            return str(response.json()).rpartition(":")[0] if response.status == 200 else ""
        return ""

    def _cut_off(self, addresses: set[str]) -> None:
        new = self._cut_file.with_suffix(".new")
        new.write_text("\n".join(addresses))
        new.replace(self._cut_file)


class TestCluster:
    """``url`` is that of a server that was not the leader at first, so that it survives ``leader.kill()``."""

    __test__ = False  # not a class of tests

    def __init__(self, folder: Path, size: int = 3) -> None:
        if sys.platform != "linux":
            raise RuntimeError("clusters for tests need Linux, where each server gets a loopback address of its own")
        self._cluster = Cluster(folder, size)
        self.servers = [TestedServer(agent, folder / f"{agent.name}.cut") for agent in self._cluster.agents]
        self._pipe = os.pipe()  # the servers exit when it closes, however the tests end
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
        """A client of the server at ``url``."""
        return next(server.client for server in self.servers if server.url == self.url)

    @property
    def leader(self) -> TestedServer:
        """The server that a quorum, itself included, names as leader; waits for an election."""

        def elected() -> TestedServer | None:
            named = [server._leader() for server in self.servers]
            for server, host in zip(self.servers, named, strict=True):
                if host == server._process.address and named.count(host) > len(named) // 2:
                    return server
            return None

        return wait_for("a majority of the servers has a leader", elected)

    @property
    def followers(self) -> list[TestedServer]:
        leader = self.leader
        return [server for server in self.servers if server is not leader]

    @contextmanager
    def partition(self, *servers: TestedServer) -> Iterator[None]:
        """Partitions these servers from the others until the end of the block. Clients still reach all.

        The block begins when the side with a quorum has its own leader.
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
        """Stops all running servers, starts all, and returns when they are one cluster again."""
        for server in self.servers:
            if server.running:
                server._process.terminate()
        for server in self.servers:
            server._process.start(wait=False)
        self.wait_until_whole()

    def wait_until_whole(self) -> None:
        """Returns when all running servers have found each other and a leader."""
        for server in self.servers:
            if server.running:
                server._process.wait_until_serving()
        self._cluster.wait_until_whole()


@contextmanager
def cluster(size: int = 3, within: Path | None = None) -> Iterator[TestCluster]:
    """A running cluster, on its own loopback addresses. It is stopped and its data deleted at the end of the block.

    ``within``: the parent folder for its data; choose one that is cleaned up even if the process is killed.
    """
    with TemporaryDirectory(prefix="pyconsul-", dir=within) as folder:
        found = TestCluster(Path(folder), size)
        try:
            found._start()
            yield found
        finally:
            found._close()
