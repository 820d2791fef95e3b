"""What tests of several programs share: an agent, and instances of a service that tell their address."""

import json
import threading
from collections.abc import Callable, Iterator
from http.server import BaseHTTPRequestHandler
from pathlib import Path

import pytest

from tests.kit.processes import AgentProcess, whole_cluster
from tests.support.web_server import WebServer


@pytest.fixture
def agent(tmp_path: Path) -> Iterator[AgentProcess]:
    with whole_cluster(tmp_path, 1) as cluster:
        yield cluster.agents[0]


class TellsAddress(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        host, port = self.connection.getsockname()
        body = f"up 1\n# {host}:{port}\n".encode()
        self.send_response(200)
        self.send_header("Content-Type", "text/plain; version=0.0.4")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *arguments: object) -> None:
        """Says nothing."""


@pytest.fixture
def start_instance(agent: AgentProcess) -> Iterator[Callable[[str], str]]:
    """Starts a web server on an address of its own, and registers it as an instance of ``web`` with that ID.

    Returns its ``host:port``."""
    servers: list[WebServer] = []

    def start(service_id: str) -> str:
        host = f"{agent.address.rpartition('.')[0]}.{101 + len(servers)}"
        server = WebServer((host, 0), TellsAddress)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        servers.append(server)
        port = server.server_address[1]
        service = {"ID": service_id, "Name": "web", "Address": host, "Port": port, "Tags": ["metrics"]}
        assert agent.request("PUT", "/v1/agent/service/register", json.dumps(service).encode()).status == 200
        return f"{host}:{port}"

    yield start
    for server in servers:
        server.shutdown()
        server.server_close()
