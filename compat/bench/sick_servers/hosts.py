"""Three servers and their client agents, each in a network namespace, and which server an agent uses."""

import json
import re
import subprocess
import threading
from collections import Counter
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from pyconsul.testing.processes import AgentProcess, wait_for
from tests.support.netns import in_namespace
from tests.support.wan import LocalNetwork

RPC_PORT = 8300
DISK_BYTES = 128 << 20
SETTLE_S = 0.7


class NotInjected(Exception):
    """This machine cannot cause the fault, or the fault had no effect."""


def run(*command: str | Path) -> str:
    """Its output. Raises NotInjected if the program is missing or fails."""
    try:
        return subprocess.run(command, capture_output=True, text=True, timeout=30, check=True).stdout
    except FileNotFoundError:
        raise NotInjected(f"{command[0]} is not installed") from None
    except subprocess.CalledProcessError as error:
        raise NotInjected(f"{' '.join(map(str, command))}: {error.stderr.strip()}") from None


class Host(AgentProcess):
    """An agent in a network namespace of its own. Its files are in ``memory``; its log is kept in ``logs``."""

    def __init__(
        self, stack: ExitStack, site: LocalNetwork, name: str, program: Sequence[str], logs: Path, memory: Path
    ) -> None:
        self.namespace, address = site.new_host()
        # The scheduler shares the processors among sessions: so a busy agent does not slow down the others.
        prefix = (*in_namespace(self.namespace), "setsid", "setpriv", "--pdeathsig=KILL")
        super().__init__(name, address, memory, [], prefix, program)
        self.disk = memory / name
        self.disk.mkdir()
        logs.mkdir(parents=True, exist_ok=True)
        stack.callback(lambda: (logs / self.log_path.name).write_text(self.log()))
        stack.callback(self.close)

    def mount_disk(self) -> None:
        """Gives it a file system on a block device of its own, which goes with the mount namespace."""
        image = self.disk.with_suffix(".img")
        with image.open("wb") as file:
            file.truncate(DISK_BYTES)
        # Without a journal, all writes are the agent's own, so that the limits of its cgroup apply.
        run("mkfs.ext4", "-q", "-b4096", "-m0", "-O", "^has_journal", image)
        run("mount", "-o", "loop", image, self.disk)

    def join(self, servers: Sequence[Host], **config: Any) -> None:
        """Starts it, without waiting."""
        config |= {
            "node_name": self.name,
            "data_dir": str(self.disk / "data"),
            "bind_addr": self.address,
            "client_addr": self.address,
            "retry_join": [server.address for server in servers if server is not self],
            "retry_interval": "1s",
            "disable_update_check": True,
            "limits": {"http_max_conns_per_client": 1000},
        }
        file = self.disk.with_suffix(".json")
        file.write_text(json.dumps(config))
        self.arguments = [f"-config-file={file}"]
        self.start(wait=False)

    def bytes_received(self) -> Counter[str]:
        """On its open connections to the RPC port, by the address of the server."""
        listed = run(*in_namespace(self.namespace), "ss", "-HOtni", f"dport = :{RPC_PORT}")
        received: Counter[str] = Counter()
        for address, size in re.findall(rf"([\d.]+):{RPC_PORT}\b.* bytes_received:(\d+)", listed):
            received[address] += int(size)
        return received

    def server_in_use(self, servers: Sequence[Host]) -> Host:
        """The one from which this client agent gets the reply to a read."""
        before = self.bytes_received()
        self.catalog()
        received = self.bytes_received() - before
        return max(servers, key=lambda server: received[server.address])

    def drive_to(self, server: Host) -> None:
        """Resets the connections of Consul's busy agent to other servers, until its RPC and gRPC both use this one.

        Meanwhile it cannot connect to the others, because the gRPC of Consul 1.12 would return to the same server.
        """
        elsewhere = f"dport = :{RPC_PORT} and not dst {server.address}"
        rules = [
            ("priority", "100", "to", server.address, "lookup", "main"),
            ("priority", "101", "ipproto", "tcp", "dport", str(RPC_PORT), "prohibit"),
        ]

        def has_settled() -> bool:
            run(*in_namespace(self.namespace), "ss", "--kill", "-t", elsewhere)
            threading.Event().wait(SETTLE_S)
            return set(self.bytes_received()) == {server.address}

        for rule in rules:
            run(*in_namespace(self.namespace), "ip", "rule", "add", *rule)
        wait_for(f"{self.name} uses only {server.name}", has_settled)
        for rule in rules:
            run(*in_namespace(self.namespace), "ip", "rule", "del", *rule)


def leader_of(servers: Sequence[Host]) -> Host:
    """The one that all name."""

    def agreed() -> Host | None:
        named = {server.leader_address() for server in servers}
        return next((server for server in servers if named == {f"{server.address}:{RPC_PORT}"}), None)

    return wait_for("all servers name one leader", agreed)


def transfer_leadership(servers: Sequence[Host], to: Host) -> None:
    """Returns when all know it."""

    def leads() -> bool:
        leader = leader_of(servers)
        if leader is not to:
            peers = leader.request("GET", "/v1/operator/raft/configuration").json()["Servers"]
            (id_,) = (peer["ID"] for peer in peers if peer["Node"] == to.name)
            leader.request("POST", f"/v1/operator/raft/transfer-leader?id={id_}")
        return leader is to

    wait_for(f"{to.name} is the leader", leads)
