"""The tutorial's three servers, up to the table of members; on loopback or in network namespaces."""

import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from tests.kit.processes import PYCONSUL, AgentProcess, closing_agents, run_command, wait_for
from tests.support import netns

NODES = ("docker1", "docker2", "docker3")
HEADER = ["Node", "Address", "Status", "Type", "Build", "Protocol", "DC", "Partition", "Segment"]


def console_script() -> Sequence[str]:
    """The installed command ``pyconsul`` beside this Python; else the module that it calls."""
    script = Path(sys.executable).with_name("pyconsul")
    return (str(script),) if script.exists() else PYCONSUL


@dataclass
class Host:
    """A host of the tutorial: where its commands run, and its server."""

    name: str
    address: str
    prefix: Sequence[str]
    http_address: str
    agent: AgentProcess

    def pyconsul(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        return run_command(*arguments, address=self.http_address, prefix=self.prefix, program=console_script())

    def succeed(self, *arguments: str) -> str:
        done = self.pyconsul(*arguments)
        assert done.returncode == 0, f"{self.name}: pyconsul {' '.join(arguments)}: {done}"
        return done.stdout

    def read(self, key: str) -> str | None:
        done = self.pyconsul("kv", "get", key)
        return done.stdout.removesuffix("\n") if done.returncode == 0 else None

    def leader(self) -> str:
        """Name of the leader, "" while there is none."""
        done = self.pyconsul("operator", "raft", "list-peers")
        rows = [line.split() for line in done.stdout.splitlines()[1:]]
        return next((row[0] for row in rows if "leader" in row), "")


def tutorial_agent(name: str, address: str, client: str, folder: Path, prefix: Sequence[str]) -> AgentProcess:
    agent = AgentProcess(name, address, folder, [], prefix, console_script())
    command = (
        f"-server -bootstrap-expect 2 -data-dir {agent.data_dir} -node={name} -bind={address} -ui -client {client}"
    )
    agent.arguments = command.split()
    return agent


@contextmanager
def hosts_in_namespaces(folder: Path) -> Iterator[list[Host]]:
    """The tutorial's hosts; their agents are not started yet, and end with the block."""
    with netns.three_hosts() as names:
        hosts = []
        for name, host, address in zip(NODES, names, netns.ADDRESSES, strict=True):
            prefix = [*netns.in_namespace(host), "setpriv", "--pdeathsig=KILL"]  # ends with a test run that is killed
            hosts.append(Host(name, address, prefix, "", tutorial_agent(name, address, "0.0.0.0", folder, prefix)))
        with closing_agents([host.agent for host in hosts]):
            yield hosts


def start(host: Host) -> None:
    host.agent.start(wait=False)
    wait_for(f"{host.name} answers", lambda: host.pyconsul("info").returncode == 0)


def members_table(host: Host) -> list[list[str]]:
    """The table's cells; the columns must be aligned under their headings."""
    lines = host.succeed("members").splitlines()
    starts = [lines[0].index(name) for name in lines[0].split()]
    for line in lines[1:]:
        for column in starts[1:]:
            assert line[column - 2 : column] == "  ", "not aligned:\n" + "\n".join(lines)
            assert line[column] != " ", "not aligned:\n" + "\n".join(lines)
    return [line.split() for line in lines]


def all_alive(host: Host) -> list[list[str]] | None:
    table = members_table(host)
    return table if [row[2] for row in table[1:]] == ["alive"] * 3 else None


def all_vote(host: Host) -> bool:
    """Whether the servers can lose any one of them."""
    return host.succeed("operator", "raft", "list-peers").count("true") == len(NODES)


def start_and_join(hosts: list[Host]) -> None:
    """As the tutorial says; returns when each shows all three alive in its table."""
    for host in hosts:
        start(host)
    for host in hosts[1:]:
        said = host.succeed("join", hosts[0].address)
        assert said == "Successfully joined cluster by contacting 1 nodes.\n"

    for host in hosts:
        table = wait_for(f"{host.name} shows three alive servers", lambda host=host: all_alive(host))  # type: ignore[misc]
        assert table[0] == HEADER
        for row, other in zip(table[1:], hosts, strict=True):
            assert row == [
                other.name,
                f"{other.address}:8301",
                "alive",
                "server",
                "1.16.1",
                "2",
                "dc1",
                "default",
                "<all>",
            ]
