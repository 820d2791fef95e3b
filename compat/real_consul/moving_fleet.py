"""Servers with client agents of Consul, all with TLS, ACLs and a gossip key, for ``pyconsul migrate -agents``."""

import itertools
import re
import subprocess
import threading
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from functools import partial
from http.client import HTTPException
from pathlib import Path
from typing import Any

from compat.real_consul.consul_release import Old
from tests.kit.processes import (
    MANAGEMENT,
    PYCONSUL,
    AddressBlock,
    AgentProcess,
    agent_at,
    call_api,
    create_certificates,
    wait_for,
)
from tests.support.netns import in_namespace
from tests.support.wan import LocalNetwork

HOSTS = 3
KEY = 'encrypt = "pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvwDwy7Cu4="'
ACL = f'acl {{ enabled = true default_policy = "deny" tokens {{ master = "{MANAGEMENT}" agent = "{MANAGEMENT}" }} }}'
AGENT_ACL = f'acl {{ enabled = true tokens {{ agent = "{MANAGEMENT}" }} }}'
TLS = 'ca_file = "{0}/consul-agent-ca.pem" verify_outgoing = true verify_server_hostname = true'
CERTIFICATE = 'cert_file = "{0}/dc1-{1}-consul-0.pem" key_file = "{0}/dc1-{1}-consul-0-key.pem"'
SERVER = (
    "verify_incoming_rpc = true auto_encrypt { allow_tls = true } connect { enabled = true } "
    'performance { raft_multiplier = 2 } autopilot { server_stabilization_time = "1s" }'
)
"""All of this is spelled as every version takes it."""


class Hosts:
    """Starts agents, each on an address of its own; with a ``site``, on a host of its own."""

    def __init__(self, stack: ExitStack, folder: Path, site: LocalNetwork | None) -> None:
        self._site = site
        self._stack = stack
        self._folder = folder
        self._block = stack.enter_context(AddressBlock())
        self._count = 0
        create_certificates(folder)

    def security(self, kind: str) -> str:
        """The settings of a "server" or "client" with certificate files, or of a client with "auto_encrypt"."""
        own = "auto_encrypt { tls = true }" if kind == "auto_encrypt" else CERTIFICATE.format(self._folder, kind)
        rest = f"{SERVER} {ACL}" if kind == "server" else AGENT_ACL
        return f"-hcl={KEY} {TLS.format(self._folder)} {own} {rest}"

    def start(self, name: str, program: Sequence[str], join: str, *more: str) -> AgentProcess:
        self._count += 1
        host, address = self._site.new_host() if self._site else ("", self._block.address(self._count))
        flags = ["-hcl=disable_update_check = true", f"-retry-join={join or address}", "-retry-interval=1s", *more]
        prefix = in_namespace(host) if host else ()
        agent = agent_at(name, address, self._folder, *flags, prefix=prefix, program=program, token=MANAGEMENT)
        self._stack.callback(agent.close)
        agent.start(wait=False)
        return agent

    def servers(self, name: str, program: Sequence[str], *settings: str, count: int = 3) -> list[AgentProcess]:
        """``settings``: arguments instead of the usual ones."""
        found: list[AgentProcess] = []
        settings = settings or ("-server", f"-bootstrap-expect={count}", self.security("server"))
        for number in range(1, count + 1):
            found.append(self.start(f"{name}{number}", program, found[0].address if found else "", *settings))
        for agent in found:
            agent.wait_until_serving()
            wait_for(f"{agent.name} has a leader", agent.leader_address)
            wait_for(f"{agent.name} knows tokens", partial(knows_tokens, agent))
        wait_for("all vote", lambda: len(found[0].voters()) == count)
        return found


def knows_tokens(agent: AgentProcess) -> bool:
    return agent.request("GET", "/v1/acl/token/self").status == 200


def put(agent: AgentProcess, path: str, body: Any = None) -> Any:
    return call_api(agent, "PUT", path, body)


def add_entry_of_a_later_kind(server: AgentProcess, old: Old) -> str:
    """Writes a config entry that this version of Consul cannot restore. Returns it as KIND/NAME."""
    entry = {"Kind": "tcp-route", "Name": "db", "Services": [{"Name": "db"}]}
    if old.has_legacy_intentions:
        entry = {"Kind": "service-intentions", "Name": "db", "Sources": [{"Name": "web", "Action": "deny"}]}
    put(server, "/v1/config", entry)
    return f"{entry['Kind']}/db"


class Fleet:
    """Servers, and hosts with agents of Consul that hold a lock each. Every other one has ``auto_encrypt``."""

    def __init__(
        self,
        stack: ExitStack,
        folder: Path,
        consul: str,
        size: int = HOSTS,
        site: LocalNetwork | None = None,
        servers: int = 3,
    ) -> None:
        self.consul = (consul,)
        self.program: tuple[str, ...] = PYCONSUL
        """What ``migrate`` runs."""
        self.start = Hosts(stack, folder, site)
        self.servers = self.start.servers("old", self.consul, count=servers)
        self.hosts = [
            self.start.start(f"host{number}", self.consul, self.servers[0].address, self.start.security(kind))
            for number, kind in zip(range(size), itertools.cycle(("auto_encrypt", "client")))
        ]
        self.sessions = {host.name: self._prepare(host) for host in self.hosts}
        wait_for("all are found", lambda: self.passing() == size)

    def _prepare(self, host: AgentProcess) -> str:
        """Returns its session."""
        host.wait_until_serving()
        wait_for("the agent has a server", lambda: host.request("GET", "/v1/status/leader").status == 200)
        wait_for("it is in the catalog", lambda: host.name in host.healthy_nodes())
        put(host, "/v1/agent/service/register", {"Name": "web", "Check": {"TTL": "10m", "Status": "passing"}})
        session: str = put(host, "/v1/session/create", {"TTL": "600s"})["ID"]
        assert put(host, f"/v1/kv/lock/{host.name}?acquire={session}", "mine")
        return session

    def passing(self) -> int:
        return len(self.servers[0].request("GET", "/v1/health/service/web?passing").json())

    def locks(self) -> Any:
        return wait_for("the locks", lambda: self.hosts[0].request("GET", "/v1/kv/lock/?recurse").json())

    def migrate(self, servers: list[AgentProcess], *flags: str, read: Callable[[str], object] = len) -> tuple[int, str]:
        """Calls ``read`` with each line that the command prints. Returns its exit code and output."""
        command = [*self.program, "migrate", f"-http-addr={servers[0].http_url}", f"-from={self.servers[0].http_url}"]
        command += ["-agents", "-overwrite", f"-token={MANAGEMENT}", f"-remote-token={MANAGEMENT}", *flags]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
            assert process.stdout is not None
            said = []
            for line in process.stdout:
                said.append(line)
                read(line)
        print("".join(said))
        return process.returncode, "".join(said)

    def move(self, servers: list[AgentProcess]) -> None:
        """What was confirmed is there afterwards. The sessions live on with their locks, and nobody else gets one."""
        before, roots = self.locks(), self._root()
        confirmed: list[int] = []

        def write() -> None:
            """Until nobody is left: at the old servers themselves, which no agent asks any more."""
            for number in itertools.count():
                taken = 0
                for server in list(self.servers):
                    with suppress(OSError, HTTPException):
                        taken += server.request("PUT", "/v1/kv/last", str(number).encode()).body.strip() == b"true"
                if taken:
                    confirmed.append(number)
                elif not any(server.running for server in self.servers):
                    return

        writer = threading.Thread(target=write, daemon=True)
        writer.start()
        code, output = self.migrate(servers)
        assert code == 0
        writer.join(60)
        assert confirmed and int(servers[0].kv_get("last") or 0) == confirmed[-1]
        moved = re.search(r"Moved (\d+) client agents and (\d+) sessions", output)
        assert moved and int(moved[2]) >= int(moved[1]) == len(self.hosts)
        self.servers = servers
        for server in servers:
            assert {host.name for host in self.hosts} <= server.members().keys()
        assert self.locks() == before
        thief = put(self.hosts[0], "/v1/session/create")["ID"]
        for host in self.hosts:
            session = self.sessions[host.name]
            assert put(host, f"/v1/session/renew/{session}")[0]["ID"] == session
            assert put(self.hosts[0], f"/v1/kv/lock/{host.name}?acquire={thief}", "stolen") is False
        put(self.hosts[0], f"/v1/session/destroy/{thief}")
        assert self.passing() == len(self.hosts)
        assert self._root() == roots

    def _root(self) -> Any:
        return self.hosts[0].request("GET", "/v1/connect/ca/roots").json()["ActiveRootID"]
