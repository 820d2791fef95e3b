"""An HTTP connection whose request and response are separate steps, so that one thread can keep many requests open."""

import http.client
import json
from typing import Any

from compat.bench.peers import PeerProcess

TIMEOUT_SECONDS = 120.0


class Connection:
    """Sends ``token``, or else the agent's. ``index`` is the ``X-Consul-Index`` of the last response."""

    def __init__(self, agent: PeerProcess, token: str = "") -> None:
        self.index = 0
        self._headers = {"X-Consul-Token": token} if token else agent.headers
        self._http = http.client.HTTPConnection(agent.address, agent.http_port, timeout=TIMEOUT_SECONDS)
        self._http.connect()
        self._request = ""

    def close(self) -> None:
        """The next request connects again."""
        self._http.close()

    def send(self, method: str, path: str, body: object = None, token: str = "") -> None:
        """A body that is not bytes is sent as JSON."""
        data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        self._request = f"{method} {path} at {self._http.host}"
        self._http.request(method, path, data, {"X-Consul-Token": token} if token else self._headers)

    def send_blocking(self, path: str, wait: str = "30s") -> None:
        self.send("GET", f"{path}{'&' if '?' in path else '?'}index={self.index}&wait={wait}")

    def receive(self) -> bytes:
        """Raises RuntimeError unless the status is 200."""
        response = self._http.getresponse()
        body = response.read()
        if response.status != 200:
            raise RuntimeError(f"{self._request}: {response.status} {body[:200]!r}")
        self.index = int(response.getheader("X-Consul-Index", "0"))
        return body

    def call(self, method: str, path: str, body: object = None, token: str = "") -> bytes:
        self.send(method, path, body, token)
        return self.receive()

    def read_json(self, path: str) -> Any:
        return json.loads(self.call("GET", path))
