"""Three datacenters with one set of rights, and the routes by which a request reaches each of them.

dc1 is the primary. dc2 asks it about tokens, dc3 replicates them. Each has one server and a client agent of Consul;
where the servers are ours, also a client agent of ours.
"""

import http.client
import json
import selectors
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import NamedTuple

import dns.message
import dns.query
import dns.rcode

from compat.real_consul.fleet import client_agent
from tests.kit.processes import HTTP_PORT, MANAGEMENT, PYCONSUL, AgentProcess, Response, call_api, wait_for

DATACENTERS = PRIMARY, ASKING, REPLICATING = "dc1", "dc2", "dc3"
SERVER, OUR_CLIENT, CONSUL_CLIENT = "server", "our client agent", "Consul's client agent"
DNS_PORT = 8600
TIMEOUT_S = 600.0


class Route(NamedTuple):
    """An ``agent`` of the datacenter ``entry`` is asked about the datacenter ``target``."""

    agent: str
    entry: str
    target: str

    def __str__(self) -> str:
        return f"{self.agent} in {self.entry}" + (f" for {self.target}" if self.is_remote else "")

    @property
    def is_remote(self) -> bool:
        return self.entry != self.target

    def path(self, path: str) -> str:
        return f"{path}{'&' if '?' in path else '?'}dc={self.target}" if self.is_remote else path

    def name(self, name: str) -> str:
        return f"{name}.{self.target}.consul." if self.is_remote else f"{name}.consul."


ROUTES = [
    Route(agent, entry, target)
    for agent in (SERVER, OUR_CLIENT, CONSUL_CLIENT)
    for entry in DATACENTERS
    for target in DATACENTERS
]


def settings(dc: str, server: bool) -> dict:
    """The default token of all agents may do everything, so one that lends it to a forwarded request is noticed."""
    tokens = {"agent": MANAGEMENT, "default": MANAGEMENT}
    acl = {"enabled": True, "default_policy": "deny", "token_ttl": "1s", "policy_ttl": "1s", "role_ttl": "1s"}
    if server and dc != PRIMARY:
        tokens["replication"] = MANAGEMENT
        acl["enable_token_replication"] = dc == REPLICATING
    return {
        "datacenter": dc,
        "primary_datacenter": PRIMARY,
        "acl": {**acl, "tokens": tokens},
        "connect": {"enabled": True},
        "gossip_lan": {"probe_interval": "20s", "probe_timeout": "10s"},  # a starved agent is not a failed one
        "gossip_wan": {"probe_interval": "20s", "probe_timeout": "10s"},
        "limits": {"http_max_conns_per_client": 1000},
        "performance": {"raft_multiplier": 1},
    }


class Federation:
    """``real``: all agents are Consul's. ``start``, ``consul``: the fixtures."""

    def __init__(
        self, stack: ExitStack, start: Callable[..., AgentProcess], consul: str, folder: Path, real: bool
    ) -> None:
        self.agents: dict[tuple[str, str], AgentProcess] = {}
        self._stack = stack
        self._connections: dict[AgentProcess, http.client.HTTPConnection] = {}
        folder.mkdir()
        programs = {CONSUL_CLIENT: [consul]} | ({} if real else {OUR_CLIENT: PYCONSUL})
        for dc in DATACENTERS:
            file = folder / f"{dc}.json"
            join = {} if dc == PRIMARY else {"retry_join_wan": [self.server(PRIMARY).address]}
            file.write_text(json.dumps(settings(dc, server=True) | join))
            server = self.agents[SERVER, dc] = start(f"-config-file={file}", real=real)
            stack.callback(server.show_log)
            stack.callback(server.close)
            for kind, program in programs.items():
                config = settings(dc, server=False) | {"retry_join": [server.address]}
                name = f"host{len(self.agents)}"
                self.agents[kind, dc] = client_agent(stack, program, folder, name, MANAGEMENT, **config)
        for route in ROUTES:
            if (route.agent, route.entry) in self.agents:
                agent, path = self.agent(route), route.path("/v1/catalog/nodes")
                wait_for(f"{route} answers", lambda: call_api(agent, "GET", path))  # noqa: B023

    def server(self, dc: str) -> AgentProcess:
        return self.agents[SERVER, dc]

    def agent(self, route: Route) -> AgentProcess:
        return self.agents[route.agent, route.entry]

    def request(
        self, route: Route, secret: str, method: str, path: str, body: bytes = b"", apart: bool = False
    ) -> Response:
        """On the connection that is kept to each agent; with ``apart``, on one of its own."""
        agent = self.agent(route)
        if apart:
            return agent.request(method, route.path(path), body, TIMEOUT_S, secret)
        if agent not in self._connections:
            self._connections[agent] = self._stack.enter_context(closing(connect(agent)))
        connection = self._connections[agent]
        if is_readable(connection):  # the agent has closed it as idle; it opens again by itself
            connection.close()
        send(connection, secret, method, route.path(path), body)
        return receive(connection)

    def lookup(self, route: Route, name: str, kind: str) -> tuple[str, str]:
        """The response code, and the records as text. Over TCP, which loses and truncates nothing."""
        question = dns.message.make_query(route.name(name), kind)
        reply = dns.query.tcp(question, self.agent(route).address, TIMEOUT_S, DNS_PORT)
        code = dns.rcode.to_text(reply.rcode())
        records = "\n".join(map(str, reply.answer + reply.additional))
        return ("NODATA" if code == "NOERROR" and not reply.answer else code), records


def connect(agent: AgentProcess) -> http.client.HTTPConnection:
    return http.client.HTTPConnection(agent.address, HTTP_PORT, timeout=TIMEOUT_S)


def is_readable(connection: http.client.HTTPConnection) -> bool:
    if connection.sock is None:
        return False
    with selectors.DefaultSelector() as selector:
        selector.register(connection.sock, selectors.EVENT_READ)
        return bool(selector.select(0))


def send(connection: http.client.HTTPConnection, secret: str, method: str, path: str, body: bytes = b"") -> None:
    connection.request(method, path, body or None, {"X-Consul-Token": secret} if secret else {})


def receive(connection: http.client.HTTPConnection) -> Response:
    answer = connection.getresponse()
    return Response(answer.status, {name.lower(): value for name, value in answer.getheaders()}, answer.read())


@contextmanager
def default_token(agent: AgentProcess, secret: str) -> Iterator[None]:
    """For DNS, and for requests without a token."""
    call_api(agent, "PUT", "/v1/agent/token/default", {"Token": secret})
    yield
    call_api(agent, "PUT", "/v1/agent/token/default", {"Token": MANAGEMENT})
