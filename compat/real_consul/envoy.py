"""Real Envoy proxies that a client agent of Consul configures, and applications behind them."""

import platform
import subprocess
import threading
from contextlib import ExitStack, closing
from functools import partial
from http.client import HTTPConnection, HTTPException
from http.server import BaseHTTPRequestHandler
from itertools import count
from pathlib import Path
from typing import Any
from unittest import SkipTest

from compat import downloads
from tests.kit.processes import AgentProcess, call_api, json_or_none, new_token, running, wait_for
from tests.support.web_server import WebServer

GRPC_PORT = 8502
CLOSED = "closed"

_ports = count(19000)
"""They are free, because each host has a loopback address of its own."""


def envoy_program() -> Path:
    if (platform.system(), platform.machine()) != ("Linux", "x86_64"):
        raise SkipTest("the pinned Envoy runs only on Linux on x86-64")
    return downloads.envoy()


def new_port() -> int:
    return next(_ports)


class MeshHost:
    """The host of a client agent of Consul. All that is started on it ends with ``stack``."""

    def __init__(self, stack: ExitStack, agent: AgentProcess, consul: str, folder: Path) -> None:
        self.agent, self.address = agent, agent.address
        self._stack, self._consul, self._folder = stack, consul, folder

    def application(self, name: str) -> int:
        """Starts an HTTP server that responds with this name. Returns its port."""

        class NameHandler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                self.send_response(200)
                self.send_header("Content-Length", str(len(name)))
                self.end_headers()
                self.wfile.write(name.encode())

        server = self._stack.enter_context(WebServer((self.address, 0), NameHandler))
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        self._stack.callback(server.shutdown)
        return server.server_port

    def register(self, name: str, port: int, token: str | None = None, **fields: Any) -> None:
        service = {"Name": name, "Address": self.address, "Port": port, **fields}
        call_api(self.agent, "PUT", "/v1/agent/service/register", service, token)

    def service(self, name: str, upstream: str = "", **settings: Any) -> int:
        """Starts an application with a sidecar. Returns the port of the upstream, which has these ``settings``."""
        port, local = self.application(name), new_port()
        bound = {"DestinationName": upstream, "LocalBindAddress": self.address, "LocalBindPort": local, **settings}
        proxy = {
            "DestinationServiceName": name,
            "LocalServiceAddress": self.address,
            "LocalServicePort": port,
            "Upstreams": [bound] if upstream else [],
        }
        self.register(name, port)
        self.envoy("connect-proxy", f"{name}-sidecar-proxy", acts_for=name, Proxy=proxy)
        return local

    def envoy(self, kind: str, name: str, acts_for: str = "", **fields: Any) -> None:
        """Registers and starts a proxy or gateway. With ACLs, it may write only itself and the service ``acts_for``."""
        token = ""
        if self.agent.token:
            rules = 'service_prefix "" { policy = "read" } node_prefix "" { policy = "read" } '
            rules += " ".join(f'service "{each}" {{ policy = "write" }}' for each in (name, acts_for) if each)
            token = new_token(self.agent, name, rules + (' mesh = "write"' if kind == "mesh-gateway" else ""))
            for datacenter in call_api(self.agent, "GET", "/v1/catalog/datacenters"):
                wait_for(f"{datacenter} has the token of {name}", partial(self._knows, datacenter, token, name))
        self.register(name, new_port(), token, Kind=kind, **fields)
        command = [
            self._consul, "connect", "envoy", "-bootstrap", f"-proxy-id={name}",
            f"-http-addr={self.agent.http_url}", f"-grpc-addr={self.address}:{GRPC_PORT}", f"-token={token}",
            f"-admin-bind={self.address}:{new_port()}",
        ]  # fmt: skip
        bootstrap = self._folder / f"{name}.json"
        bootstrap.write_bytes(subprocess.check_output(command))
        envoy = [
            str(envoy_program()),
            "-c",
            str(bootstrap),
            "--disable-hot-restart",
            "--concurrency",
            "1",
            "-l",
            "warn",
        ]
        self._stack.enter_context(running(envoy, self._folder / f"{name}.log"))

    def _knows(self, datacenter: str, secret: str, policy: str) -> bool:
        """Does not use the token, because agents would cache that it is unknown."""
        secrets = [each["SecretID"] for each in call_api(self.agent, "GET", f"/v1/acl/tokens?dc={datacenter}")]
        return (
            secret in secrets and json_or_none(self.agent, f"/v1/acl/policy/name/{policy}?dc={datacenter}") is not None
        )

    def get(self, port: int, host: str = "any") -> str | int:
        """The name of the application that responds, any other status than 200, or CLOSED."""
        try:
            with closing(HTTPConnection(self.address, port, timeout=10)) as connection:
                connection.request("GET", "/", headers={"Host": host})
                response = connection.getresponse()
                return response.read().decode() if response.status == 200 else response.status
        except ConnectionError, HTTPException:
            return CLOSED
