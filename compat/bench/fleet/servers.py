"""Three servers of pyconsul or Consul for a fleet, and what can be observed of them from outside (Linux)."""

import asyncio
import json
import re
import subprocess
import sys
from collections.abc import Sequence
from ipaddress import IPv4Address
from pathlib import Path
from typing import Any

import msgspec

from compat.bench import load
from compat.bench.fleet.plan import RPC_PORT, Plan, node_name
from compat.bench.peers import MANAGEMENT_TOKEN, Consul, PeerProcess, Pyconsul

COUNT = 3
ESTABLISHED = "01"
TOKEN_PREFIX = "f1ee7000-0000-4000-8000-"
RULES = 'service_prefix "svc-" { policy = "write" } node_prefix "" { policy = "read" }'


class Servers(Pyconsul):
    """``path``: of the program; empty for this checkout. ``secure``: with mutual TLS, and ACLs that deny by default."""

    def __init__(self, folder: Path, path: str = "", secure: bool = False, flags: Sequence[str] = ()) -> None:
        super().__init__(folder)
        self.name = path or self.name
        self.token = MANAGEMENT_TOKEN if secure else ""
        self._path = path
        self._flags = flags
        self._connections_seen: set[tuple[str, str]] = set()

    def program(self) -> list[str]:
        return [self._path] if self._path else super().program()

    def commands(self, count: int) -> list[list[str]]:
        flags = [Consul.QUIET, "-retry-interval=1s", *self._flags, *(self._secure() if self.token else [])]
        return [[*command, *flags] for command in super().commands(count)]

    def _secure(self) -> list[str]:
        """Creates the certificates, and returns the flags."""
        for arguments in (["ca", "create"], ["cert", "create", "-server"], ["cert", "create", "-client"]):
            subprocess.run([*super().program(), "tls", *arguments], cwd=self.folder, check=True, stdout=subprocess.PIPE)
        tls = {
            "ca_file": f"{self.folder}/consul-agent-ca.pem",
            "cert_file": f"{self.folder}/dc1-server-consul-0.pem",
            "key_file": f"{self.folder}/dc1-server-consul-0-key.pem",
            **dict.fromkeys(("verify_incoming", "verify_outgoing", "verify_server_hostname"), True),
        }
        tokens = {"initial_management": self.token, "agent": self.token}
        settings = {"tls": {"internal_rpc": tls}, "acl": {"enabled": True, "default_policy": "deny", "tokens": tokens}}
        (self.folder / "secure.json").write_text(json.dumps(settings))
        return [f"-config-file={self.folder}/secure.json"]

    def admit(self, plan: Plan) -> Plan:
        """The plan with the addresses and credentials for these servers. Creates the agents' tokens."""
        addresses = tuple(server.address for server in self.servers)
        plan = msgspec.structs.replace(plan, servers=addresses, first_address=self.address(COUNT))
        if not self.token:
            return plan
        plan = msgspec.structs.replace(plan, certificates=str(self.folder), token_prefix=TOKEN_PREFIX)

        def token(agent: int) -> tuple[str, bytes]:
            identity = {"NodeName": node_name(agent), "Datacenter": "dc1"}
            body = {"SecretID": plan.token(agent), "NodeIdentities": [identity], "Policies": [{"Name": "services"}]}
            return f"/v1/acl/token?token={self.token}", json.dumps(body).encode()

        leader, _ = self.leader_and_follower()
        ask(leader, "PUT", "/v1/acl/policy", {"Name": "services", "Rules": RULES})
        asyncio.run(load.put_all(leader, plan.agents, token))
        for server in self.servers:
            self.wait_for_write(server)
        return plan

    def kill_leader(self) -> None:
        leader, _ = self.leader_and_follower()
        leader.kill()
        self.servers.remove(leader)

    def processor_seconds(self) -> float:
        return sum(server.processor_seconds() for server in self.servers)

    def term(self) -> int:
        """Raft's; every election raises it."""
        return max(int(ask(server, "GET", "/v1/agent/self")["Stats"]["raft"]["term"]) for server in self.servers)

    def long_steps(self) -> int:
        """The steps of over 50 ms that the servers have logged. Consul has no such thing."""
        logs = "".join(path.read_text() for path in self.folder.glob("*.log"))
        return sum(map(int, re.findall(r"event loop was blocked: .* count=(\d+)", logs)))

    def closed_connections(self, plan: Plan) -> int:
        """How many of the agents' connections that the kernel has listed, now or at an earlier call, are not open."""
        agents = {_as_in_proc(plan.address(agent)) for agent in range(plan.agents)}
        ports = {f"{_as_in_proc(address)}:{RPC_PORT:04X}" for address in plan.servers}
        established = set()
        for line in Path("/proc/net/tcp").read_text().splitlines()[1:]:
            _, local, remote, state, _ = line.split(maxsplit=4)
            if local in ports and remote.partition(":")[0] in agents:
                self._connections_seen.add((local, remote))
                if state == ESTABLISHED:
                    established.add((local, remote))
        return len(self._connections_seen - established)


def ask(server: PeerProcess, method: str, path: str, body: object = None) -> Any:
    status, answer = server.request(method, path, None if body is None else json.dumps(body).encode(), timeout=60.0)
    if status != 200:
        raise RuntimeError(f"{method} {path}: {status} {answer!r}")
    return json.loads(answer)


def _as_in_proc(address: str) -> str:
    return f"{int.from_bytes(IPv4Address(address).packed, sys.byteorder):08X}"
