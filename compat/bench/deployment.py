"""Servers and a client agent as deployed: with mutual TLS, gossip encryption, ACLs and a limited token."""

import base64
import json
import os
import re
import subprocess
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any, NamedTuple

from compat.bench.peers import MANAGEMENT_TOKEN, PeerProcess, Pyconsul

SERVERS = 3
RPC_PORT = 8300
PLACES = ("leader", "follower")
"""What the server is that the agent has chosen."""
LIMITED_TOKEN = "21111111-2222-3333-4444-555555555555"
RULES = """
key_prefix "bench/" { policy = "write" }
key "watched" { policy = "write" }
key "ready" { policy = "write" }
service_prefix "" { policy = "write" }
node_prefix "" { policy = "read" }
session_prefix "" { policy = "write" }
"""
PROBE_BYTES = 8000
"""Far more than an idle agent sends to a server."""
MOVE_SECONDS_MAX = 60.0
SETTLE_SECONDS = 1.0
"""A new leader reconciles the members and restores the timers of sessions."""


class Position(NamedTuple):
    """The addresses of the agent's server and of the leader, which is empty during an election."""

    server: str
    leader: str

    def is_at(self, place: str) -> bool:
        return bool(self.leader) and (self.server == self.leader) == (place == "leader")


class Deployment:
    """``agent`` sends the limited token with its requests, and the servers the management token.

    The limited token has ``rules``, and is also the agents' default token, which DNS uses. All agents get ``flags``.
    """

    agent: PeerProcess

    def __init__(self, peer: Pyconsul, servers: int = SERVERS, rules: str = RULES, flags: Sequence[str] = ()) -> None:
        self.peer = peer
        self._servers = servers
        self._rules = rules
        self._flags = flags

    @contextmanager
    def running(self) -> Iterator[Deployment]:
        peer = self.peer
        peer.folder.mkdir(parents=True)
        for arguments in (["ca", "create"], ["cert", "create", "-server"], ["cert", "create", "-client"]):
            subprocess.run([*peer.program(), "tls", *arguments], cwd=peer.folder, check=True, stdout=subprocess.DEVNULL)
        key = base64.b64encode(os.urandom(32)).decode()
        peer.token = MANAGEMENT_TOKEN
        peer.flags = [self._configuration("server", key, initial_management=peer.token), *self._flags]
        with peer.running(self._servers) as (server, *_):
            server.call("PUT", "/v1/acl/policy", {"Name": "bench", "Rules": self._rules})
            server.call("PUT", "/v1/acl/token", {"SecretID": LIMITED_TOKEN, "Policies": [{"Name": "bench"}]})
            peer.flags = [self._configuration("client", key), *self._flags]
            with peer.client_agent(peer.token) as self.agent:
                self.agent.headers = {"X-Consul-Token": LIMITED_TOKEN}
                yield self

    def _configuration(self, kind: str, gossip_key: str, **tokens: str) -> str:
        """Writes the file, and returns the flag that names it."""
        folder = self.peer.folder
        tls = {
            "ca_file": f"{folder}/consul-agent-ca.pem",
            "cert_file": f"{folder}/dc1-{kind}-consul-0.pem",
            "key_file": f"{folder}/dc1-{kind}-consul-0-key.pem",
            **dict.fromkeys(("verify_incoming", "verify_outgoing", "verify_server_hostname"), True),
        }
        tokens |= {"agent": self.peer.token, "default": LIMITED_TOKEN}
        acl = {"enabled": True, "default_policy": "deny", "tokens": tokens}
        settings = {"encrypt": gossip_key, "retry_interval": "1s", "tls": {"internal_rpc": tls}, "acl": acl}
        (file := folder / f"{kind}.json").write_text(json.dumps(settings))
        return f"-config-file={file}"

    def chosen_server(self) -> PeerProcess:
        """The one to which the kernel has sent the agent's stale read of a very long key."""
        before = self._bytes_sent()
        self.agent.request("GET", f"/v1/kv/bench/{'x' * PROBE_BYTES}?stale")
        sent = self._bytes_sent() - before
        found = [server for server in self.peer.servers if sent[server.address] >= PROBE_BYTES]
        if len(found) != 1:
            raise RuntimeError(f"the agent of {self.peer.name} has not asked exactly one server: {dict(sent)}")
        return found[0]

    def _bytes_sent(self) -> Counter[str]:
        """On the agent's RPC connections, by the address of the server."""
        assert self.agent.process is not None
        command = ["ss", "--tcp", "--info", "--numeric", "--processes", "--oneline", f"dport = :{RPC_PORT}"]
        text = subprocess.run(command, check=True, capture_output=True, text=True).stdout
        sent: Counter[str] = Counter()
        for address, count in re.findall(
            rf"([\d.]+):{RPC_PORT} .*pid={self.agent.process.pid},.* bytes_sent:(\d+)", text
        ):
            sent[address] += int(count)
        return sent

    def position(self) -> Position:
        chosen = self.chosen_server()
        return Position(chosen.address, chosen.call("GET", "/v1/status/leader").partition(":")[0])

    def move_to(self, place: str) -> Position:
        """An agent cannot be told which server to use, so the leadership moves, or else the agent restarts."""
        deadline, answer = time.monotonic() + MOVE_SECONDS_MAX, b""
        while not (found := self.position()).is_at(place):
            if time.monotonic() > deadline:
                raise RuntimeError(f"the agent of {self.peer.name} does not get to a {place}: {found}, {answer!r}")
            server = self.peer.servers[0]
            self.peer.wait_for_write(server)
            members: list[dict[str, Any]] = server.call("GET", "/v1/operator/raft/configuration")["Servers"]
            to = next(each for each in members if found._replace(leader=each["Address"].split(":")[0]).is_at(place))
            # A transfer is refused until the server is a voter.
            status, answer = server.request("POST", f"/v1/operator/raft/transfer-leader?id={to['ID']}", timeout=30.0)
            if status == 404:  # Consul 1.12.9 has no such endpoint.
                self.agent.kill()
                self.agent.start()
            time.sleep(SETTLE_SECONDS)
            self.peer.wait_for_write(self.agent)
        return found
