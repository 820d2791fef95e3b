"""Every route below ``/v1/agent/`` at a client agent during an outage, compared with Consul 1.16.1.

The result must be the table in without_servers.md, beside this file. Each cell that differs is explained there.
"""

import json
import re
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import ExitStack, closing
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

import pytest

from compat.real_consul.fleet import client_agent
from pyconsul.api.routes import ROUTES
from tests.kit.processes import MANAGEMENT, PYCONSUL, AddressBlock, AgentProcess, call_api, new_token, wait_for
from tests.support.permissions_table import TABLE, TOKENS, Asked

pytestmark = [pytest.mark.slow, pytest.mark.timeout(2400)]

PAGE = Path(__file__).with_name("without_servers.md")
NAMES = [
    f"{method.decode()} {route.template}"
    for route in ROUTES
    if route.template.startswith("/v1/agent/")
    for method in route.endpoints
]
AUTHORIZE, LEAVE, RELOAD = "POST /v1/agent/connect/authorize", "PUT /v1/agent/leave", "PUT /v1/agent/reload"
COLUMNS = ("no quorum", "no servers, a token that only reads", "no servers, `deny`", "no servers")
ACL = {"enabled": True, "default_policy": "deny", "token_ttl": "1ms", "policy_ttl": "1ms"}
PERFORMANCE = {"raft_multiplier": 1, "rpc_hold_timeout": "100ms"}

Statuses = dict[str, int]


class Datacenter:
    """Two servers, and a client agent for each of two down policies. The service db may connect to web; others not."""

    def __init__(self, stack: ExitStack, folder: Path) -> None:
        folder.mkdir()
        self._pool = stack.enter_context(ThreadPoolExecutor(2 * len(NAMES)))
        block = stack.enter_context(AddressBlock())
        addresses = [block.address(1), block.address(2)]
        self.servers = [self._server(stack, folder, address, addresses) for address in addresses]
        for server in self.servers:
            server.wait_until_serving()
        leader = wait_for("a leader", self.servers[0].leader_address).partition(":")[0]
        self.servers.sort(key=lambda server: server.address != leader)  # requests at a follower could time out
        first = self.servers[0]
        wait_for("the first token", lambda: first.request("GET", "/v1/acl/token/self").status == 200)
        self.writing, self.reading = (new_token(first, name, TOKENS[name]) for name in ("writing", "reading"))
        wait_for("a root", lambda: first.request("GET", "/v1/connect/ca/roots").status == 200)
        self.trust_domain = wait_for("a CA", lambda: call_api(first, "GET", "/v1/connect/ca/roots")["TrustDomain"])
        self.allow("db")
        self.usual, self.denying = (
            client_agent(
                stack, PYCONSUL, folder, policy, self.writing, retry_join=addresses, performance=PERFORMANCE,
                acl={**ACL, "down_policy": policy, "tokens": {"agent": MANAGEMENT}},
            )
            for policy in ("extend-cache", "deny")
        )  # fmt: skip

    @staticmethod
    def _server(stack: ExitStack, folder: Path, address: str, join: list[str]) -> AgentProcess:
        name = f"server{join.index(address)}"
        config = {
            "server": True, "bootstrap_expect": 2, "node_name": name, "data_dir": str(folder / name),
            "bind_addr": address, "client_addr": address, "retry_join": join, "retry_interval": "1s",
            "disable_update_check": True, "performance": PERFORMANCE, "connect": {"enabled": True},
            "acl": {**ACL, "tokens": {"initial_management": MANAGEMENT, "agent": MANAGEMENT}},
        }  # fmt: skip
        (folder / f"{name}.json").write_text(json.dumps(config))
        server = AgentProcess(name, address, folder, [f"-config-file={folder / name}.json"])
        server.token = MANAGEMENT
        stack.callback(server.close)
        server.start(wait=False)
        return server

    def allow(self, source: str) -> None:
        entry = {"Kind": "service-intentions", "Name": "web", "Sources": [{"Name": source, "Action": "allow"}]}
        wait_for(
            "the intention",
            lambda: self.servers[0].request("PUT", "/v1/config", json.dumps(entry).encode()).status == 200,
        )

    def connection(self, source: str) -> dict[str, Any]:
        return {"Target": "web", "ClientCertURI": f"spiffe://{self.trust_domain}/ns/default/dc/dc1/svc/{source}"}

    def allowed(self, agent: AgentProcess) -> list[str]:
        return [
            source
            for source in ("db", "api", "other")
            if call_api(agent, *AUTHORIZE.split(), self.connection(source))["Authorized"]
        ]

    def status(self, agent: AgentProcess, token: str, name: str) -> int:
        """Only the head is read: some responses have no end."""
        request = {
            AUTHORIZE: Asked(TABLE[AUTHORIZE].target, self.connection("db")),
            "PUT /v1/agent/join/{address}": Asked(f"/v1/agent/join/{self.usual.address}"),
            "PUT /v1/agent/force-leave/{node}": Asked(f"/v1/agent/force-leave/{self.servers[1].name}"),
            "PUT /v1/agent/check/register": Asked(
                "/v1/agent/check/register", {"Name": "new", "TTL": "600s", "Status": "passing"}
            ),
            "GET /v1/agent/monitor": Asked("/v1/agent/monitor"),
        }.get(name, TABLE[name])
        with closing(HTTPConnection(agent.http_url.removeprefix("http://"), timeout=120)) as connection:
            connection.request(name.split()[0], request.target, request.data, {"X-Consul-Token": token})
            return connection.getresponse().status

    def statuses(self, agent: AgentProcess, token: str) -> dict[str, Future[int]]:
        """Of all routes but ``leave``. Reads come first, and what removes the service last. It is registered again.

        Consul's reload removes all services for a moment.
        """
        reads = [name for name in NAMES if name.startswith("GET")]
        writes = [name for name in NAMES if name not in (*reads, RELOAD) and not TABLE[name].upsets]
        removals = [[name] for name in sorted(set(NAMES) - {*reads, *writes, LEAVE})]
        found = {}
        for names in (reads, writes, *removals):
            found |= {name: self._pool.submit(self.status, agent, token, name) for name in names}
            wait(found[name] for name in names if not TABLE[name].endless)  # its first metrics take 10 s
        self.register(agent)
        return found

    def register(self, agent: AgentProcess) -> None:
        service = {"Name": "own", "Check": {"TTL": "600s", "Status": "passing"}}
        agent.request("PUT", "/v1/agent/service/register", json.dumps(service).encode())


def observe(folder: Path) -> list[Statuses]:
    """One result for each of COLUMNS."""
    with ExitStack() as stack:
        site = Datacenter(stack, folder)
        usual, denying = site.usual, site.denying
        for agent in (usual, denying):
            site.register(agent)
            for name in ("GET /v1/agent/connect/ca/roots", "GET /v1/agent/connect/ca/leaf/{service}", AUTHORIZE):
                wait_for(name, lambda: site.status(agent, site.writing, name) == 200)  # noqa: B023
        for name in ("GET /v1/agent/self", "GET /v1/agent/connect/ca/roots"):
            wait_for(name, lambda: site.status(usual, site.reading, name) == 200)  # noqa: B023
        assert site.allowed(usual) == site.allowed(site.servers[0]) == ["db"]
        site.allow("api")
        wait_for("the new intention", lambda: site.allowed(usual) == site.allowed(site.servers[0]) == ["api"])

        site.servers[1].kill9()
        wait_for("no leader", lambda: not site.servers[0].leader_address())
        no_quorum = site.statuses(usual, site.writing)
        assert site.allowed(usual) == site.allowed(site.servers[0]) == ["api"]
        wait_for("a token is resolved without a leader", lambda: site.status(denying, site.writing, AUTHORIZE) == 200)

        site.servers[0].kill9()
        wait_for("the down policy", lambda: site.status(denying, site.writing, AUTHORIZE) == 403)
        assert site.allowed(usual) == ["api"]
        cases = ((usual, site.reading), (denying, site.writing), (usual, site.writing))
        pending = [no_quorum, *(site.statuses(*case) for case in cases)]
        found = [{name: future.result() for name, future in each.items()} for each in pending]
        for statuses, case in zip(found[1:], cases, strict=True):
            statuses[LEAVE] = site.status(*case, LEAVE)
        return found


def table(ours: list[Statuses], consuls: list[Statuses]) -> str:
    """Routes with the same statuses share a row."""

    def cell(own: int | None, other: int | None) -> str:
        return str(own or "") if own == other else f"**{own}** (Consul: {other})"

    routes: dict[tuple[str, ...], list[str]] = {}
    for name in NAMES:
        cells = tuple(cell(own.get(name), other.get(name)) for own, other in zip(ours, consuls, strict=True))
        routes.setdefault(cells, []).append(f"`{name.replace('/v1/agent/', '')}`")
    rows = [["routes", *COLUMNS], ["---"] * (1 + len(COLUMNS))]
    rows += ([", ".join(names), *cells] for cells, names in routes.items())
    return "".join(f"| {' | '.join(row)} |\n" for row in rows)


def documented_for_consul() -> list[Statuses]:
    """The statuses that the page's table gives for Consul 1.16.1, for each of COLUMNS."""
    found: list[Statuses] = [{} for _ in COLUMNS]
    for routes, cells in re.findall(r"(?m)^\| (`(?:GET|PUT|POST) [^|]*)\|(.*)\|$", PAGE.read_text()):
        for statuses, cell in zip(found, cells.split("|"), strict=True):
            for status in re.findall(r"\d+", cell)[-1:]:
                names = (f"{method} /v1/agent/{path}" for method, path in re.findall(r"`(\w+) (\S+)`", routes))
                statuses |= dict.fromkeys(names, int(status))
    return found


def test_agent_endpoint_statuses_in_an_outage_match_the_documented_comparison_with_consul(tmp_path: Path) -> None:
    """Only pyconsul runs. The page has the statuses of Consul 1.16.1, since those of 1.12 vary from run to run."""
    found = table(observe(tmp_path / "agents"), documented_for_consul())
    assert found in PAGE.read_text(), f"{PAGE} should have:\n{found}"
