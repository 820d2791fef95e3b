"""Client agents of Consul with services in the mesh."""

import json
import os
import subprocess
import threading
from collections.abc import Sequence
from contextlib import ExitStack
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from typing import Any
from urllib.request import urlopen

from tests.kit.processes import AddressBlock, AgentProcess, call_api, wait_for
from tests.support.web_server import WebServer

KEY = "pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvwDwy7Cu4="
XDS, SERVICE_PORT, UPSTREAM_PORT = 8502, 7001, 7101


def client_agent(
    stack: ExitStack, program: Sequence[str], folder: Path, name: str, token: str, **config: Any
) -> AgentProcess:
    """Started, on an address of its own. ``token``: for the requests of the test."""
    block = stack.enter_context(AddressBlock())
    address = block.address(1)
    agent = AgentProcess(name, address, folder, [], program=program)
    own = {"node_name": name, "data_dir": str(agent.data_dir), "bind_addr": address, "client_addr": address}
    file = folder / f"{name}.json"
    file.write_text(json.dumps({**own, "disable_update_check": True, **config}))
    agent.arguments = [f"-config-file={file}"]
    agent.token = token
    stack.callback(agent.show_log)
    stack.callback(agent.close)
    agent.start()
    wait_for(f"{name} has a server", agent.leader_address)
    return agent


def nodes_synced_to_consul(server: AgentProcess) -> set[str]:
    """The nodes whose own agents have synced them to a server of Consul. Its leader never sets the metadata key."""
    nodes = call_api(server, "GET", "/v1/catalog/nodes")
    return {node["Node"] for node in nodes if "consul-network-segment" in (node["Meta"] or ())}


class Greeter(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b"hello")

    def log_message(self, *given: Any) -> None:
        """Nobody reads it."""


def register(agent: AgentProcess, name: str, token: str, upstream: str = "") -> None:
    """A service with a sidecar."""
    host = agent.address
    upstreams = [{"DestinationName": upstream, "LocalBindAddress": host, "LocalBindPort": UPSTREAM_PORT}]
    proxy = {"LocalServiceAddress": host, "Upstreams": upstreams if upstream else []}
    service = {"Name": name, "Address": host, "Port": SERVICE_PORT, "Connect": {"SidecarService": {"Proxy": proxy}}}
    call_api(agent, "PUT", "/v1/agent/service/register", service, token)


def connect(stack: ExitStack, consul: str, web: AgentProcess, db: AgentProcess) -> str:
    """The service web reaches db at the URL that is returned, through Consul's own proxies, each with its own token."""
    server = stack.enter_context(WebServer((db.address, SERVICE_PORT), Greeter))
    threading.Thread(target=server.serve_forever).start()
    stack.callback(server.shutdown)
    for agent, name, upstream in ((web, "web", "db"), (db, "db", "")):
        token = call_api(agent, "PUT", "/v1/acl/token", {"ServiceIdentities": [{"ServiceName": name}]})["SecretID"]
        wait_for(f"{name} is registered", lambda: register(agent, name, token, upstream) is None)  # noqa: B023
        environment = {**os.environ, "CONSUL_HTTP_ADDR": agent.http_url, "CONSUL_HTTP_TOKEN": token}
        proxy = subprocess.Popen([consul, "connect", "proxy", f"-sidecar-for={name}"], env=environment)
        stack.callback(proxy.wait)
        stack.callback(proxy.kill)
    return f"http://{web.address}:{UPSTREAM_PORT}"


def is_reached(url: str) -> bool:
    try:
        with urlopen(url, timeout=30) as response:
            return response.read() == b"hello"
    except OSError:
        return False
