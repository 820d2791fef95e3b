"""The requests of a ``dockerd`` that uses its cluster store and starts no container: a heartbeat, and four watches."""

import contextlib
import http.client
import threading
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing

from compat.bench.peers import PeerProcess

HEARTBEAT_SECONDS = 20
FLAGS = "flags=3304740253564472344"
WAIT = "wait=15000ms"
NETWORKS = 2


class RestingEngine:
    """One engine, which talks to the agent of its own host."""

    def __init__(self, agent: PeerProcess) -> None:
        self._agent = agent
        self._key = f"/v1/kv/docker/nodes/{agent.address}:2375"
        self._stopped = threading.Event()
        self._threads: list[Future[None]] = []

    @contextlib.contextmanager
    def running(self) -> Iterator[RestingEngine]:
        """Sends the requests in threads. At the end, it kills the agent."""
        agent = self._agent
        session = agent.call("PUT", "/v1/session/create", {"TTL": "30s", "Behavior": "delete"})["ID"]
        agent.call("PUT", f"{self._key}?acquire={session}&{FLAGS}")
        counts = [f"/v1/kv/docker/network/v1.0/endpoint_count/{number}/" for number in range(NETWORKS)]
        for count in counts:
            agent.call("PUT", f"{count}?{FLAGS}", {"Count": 1})
        watched = [f"/v1/kv/docker/nodes?recurse=&{WAIT}", f"{self._key}?consistent=", *(f"{c}?{WAIT}" for c in counts)]
        with ThreadPoolExecutor(len(watched) + 1) as pool:
            self._threads = [pool.submit(self._beat, session), *(pool.submit(self._watch, path) for path in watched)]
            try:
                yield self
            finally:
                self._stopped.set()
                agent.kill()  # Nothing else ends a blocking query at once.

    def check(self) -> None:
        """Raises the error of a request that has failed. Call it before any server of the cluster is stopped."""
        for thread in self._threads:
            if thread.done():
                thread.result()

    def _beat(self, session: str) -> None:
        with self._connection() as connection:
            while True:
                self._agent.call("GET", self._key, on=connection)
                self._agent.call("PUT", f"/v1/session/renew/{session}", on=connection)
                self._agent.call("PUT", f"{self._key}?{FLAGS}", self._agent.address, on=connection)
                if self._stopped.wait(HEARTBEAT_SECONDS):
                    return

    def _watch(self, path: str) -> None:
        index = "0"
        with self._connection() as connection:
            while not self._stopped.is_set():
                connection.request("GET", f"{path}&index={index}")
                response = connection.getresponse()
                body = response.read()
                if response.status != 200:
                    raise RuntimeError(f"GET {path} at {self._agent.address}: {response.status} {body[:200]!r}")
                index = response.headers["X-Consul-Index"]

    def _connection(self) -> closing[http.client.HTTPConnection]:
        return closing(http.client.HTTPConnection(self._agent.address, self._agent.http_port))
