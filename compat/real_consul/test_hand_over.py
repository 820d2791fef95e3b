"""``pyconsul migrate -agents``: client agents of Consul get other servers, while programs hold locks and wait."""

from __future__ import annotations

import itertools
import json
import random
import re
import subprocess
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from http.client import HTTPException
from pathlib import Path
from typing import Any

import pytest

from pyconsul.testing.processes import CLOCK, PYCONSUL, AddressBlock, AgentProcess, wait_for
from tests.support import history
from tests.support.load import last_reads, under_load
from tests.support.netns import in_namespace, reason_against
from tests.support.wan import Site

pytestmark = pytest.mark.timeout(2400)  # Consul may have to be built

HOSTS, MANY_HOSTS = 3, 20
WRITES_EVERY_S = 0.1
REASON = reason_against()
ALIVE = 1
KEY = 'encrypt = "pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvwDwy7Cu4="'
MANAGEMENT = "11111111-2222-3333-4444-555555555555"
ACL = f'acl {{ enabled = true default_policy = "deny" tokens {{ initial_management = "{MANAGEMENT}" }} }}'
AGENT_ACL = f'acl {{ enabled = true tokens {{ agent = "{MANAGEMENT}" }} }}'
TLS = """
tls {{
  defaults {{
    ca_file = "{0}/consul-agent-ca.pem"
    cert_file = "{0}/dc1-{1}-consul-0.pem"
    key_file = "{0}/dc1-{1}-consul-0-key.pem"
    verify_incoming = true
    verify_outgoing = true
  }}
  internal_rpc {{ verify_server_hostname = true }}
}}
"""


class Hosts:
    """Starts agents, each on an address of its own; with a ``site``, on a host of its own."""

    def __init__(self, stack: ExitStack, folder: Path, site: Site | None) -> None:
        self._site = site
        self._stack = stack
        self._folder = folder
        self._block = AddressBlock()
        self._count = 0
        stack.callback(self._block.release)
        folder.mkdir(exist_ok=True)
        for command in ("ca create", "cert create -server", "cert create -client"):
            subprocess.run([*PYCONSUL, "tls", *command.split()], cwd=folder, check=True)

    def start(self, name: str, program: Sequence[str], join: str, *more: str) -> AgentProcess:
        self._count += 1
        host, address = self._site.new_host() if self._site else ("", self._block.address(self._count))
        arguments = [f"-node={name}", f"-data-dir={self._folder / name}", f"-bind={address}", f"-client={address}"]
        arguments.append(f"-hcl={KEY} {TLS.format(self._folder, 'server' if '-server' in more else 'client')}")
        arguments += ["-hcl=disable_update_check = true", f"-retry-join={join or address}", *more]
        agent = AgentProcess(name, address, self._folder, arguments, in_namespace(host) if host else (), program)
        agent.token = MANAGEMENT
        self._stack.callback(agent.close)
        agent.start()
        return agent

    def servers(self, name: str, program: Sequence[str]) -> list[AgentProcess]:
        found: list[AgentProcess] = []
        for number in range(1, 4):
            join = found[0].address if found else ""
            found.append(self.start(f"{name}{number}", program, join, "-server", "-bootstrap-expect=3", f"-hcl={ACL}"))
        for agent in found:
            wait_for(f"{agent.name} has a leader", agent.leader_address)
            wait_for(f"{agent.name} knows tokens", partial(knows_tokens, agent))
        wait_for("all vote", lambda: len(found[0].voters()) == 3)
        return found


def knows_tokens(agent: AgentProcess) -> bool:
    return agent.request("GET", "/v1/acl/token/self").status == 200


def put(agent: AgentProcess, path: str, body: Any = None) -> Any:
    answer = agent.request("PUT", path, b"" if body is None else json.dumps(body).encode(), timeout_s=30)
    assert answer.status == 200, answer
    return answer.json() if answer.body else None


class Fleet:
    """Three servers, and hosts with agents of Consul that hold a lock each."""

    def __init__(
        self, stack: ExitStack, folder: Path, consul: str, size: int = HOSTS, site: Site | None = None
    ) -> None:
        self.consul = (consul,)
        self.start = Hosts(stack, folder, site)
        self.servers = self.start.servers("old", self.consul)
        join, more = self.servers[0].address, f"-hcl={AGENT_ACL}"
        self.hosts = [self.start.start(f"host{number}", self.consul, join, more) for number in range(size)]
        self.sessions = {host.name: self._prepare(host) for host in self.hosts}
        wait_for("all are found", lambda: self.passing() == size)

    def _prepare(self, host: AgentProcess) -> str:
        """Returns its session."""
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

    def migrate(self, servers: list[AgentProcess], read: Callable[[str], object] = len) -> tuple[int, str]:
        """Calls ``read`` with each line that the command prints. Returns its exit code and output.

        It begins with a question for the gossip keys, which may miss an agent by chance. Then it has changed nothing,
        and an operator would start it again.
        """
        for _ in range(3):
            code, output = self._migrate_once(servers, read)
            if "nodes reported success" not in output or "Source: " in output:
                break
        return code, output

    def _migrate_once(self, servers: list[AgentProcess], read: Callable[[str], object]) -> tuple[int, str]:
        leader = self.servers[0].leader_address().partition(":")[0]
        command = [*PYCONSUL, "migrate", f"-http-addr={servers[0].http_url}", f"-from=http://{leader}:8500"]
        command += ["-agents", "-overwrite", f"-token={MANAGEMENT}", f"-remote-token={MANAGEMENT}"]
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


@pytest.mark.slow
def test_agents_go_on_with_other_servers_and_back(consul: str, tmp_path: Path) -> None:
    with ExitStack() as stack:
        fleet = Fleet(stack, tmp_path, consul)
        hosts, old = fleet.hosts, fleet.servers
        before = hosts[0].request("GET", "/v1/kv/lock/?recurse")
        answers: list[Any] = []

        def follow() -> None:
            """As programs do: an error or no change is a reason to ask again."""
            path = f"/v1/kv/lock/?recurse&wait=20s&index={before.headers['x-consul-index']}"
            while not answers:
                try:
                    found = hosts[1].request("GET", path, timeout_s=60)
                except OSError:  # the test has failed
                    return
                if found.status != 200:
                    threading.Event().wait(0.2)
                elif found.json() != before.json():
                    answers.append(found.json())

        follower = threading.Thread(target=follow, daemon=True)
        follower.start()
        fleet.move(fleet.start.servers("new", PYCONSUL))
        # Who waited gets the next change.
        assert put(hosts[0], f"/v1/kv/lock/host0?release={fleet.sessions['host0']}", "free")
        follower.join(60)
        assert answers and "Session" not in answers[0][0]
        assert put(hosts[0], f"/v1/kv/lock/host0?acquire={fleet.sessions['host0']}", "mine")
        # Agents report to the new servers.
        put(hosts[1], "/v1/agent/check/fail/service:web")
        wait_for("the check is known", lambda: fleet.passing() == HOSTS - 1)
        put(hosts[1], "/v1/agent/check/pass/service:web")
        wait_for("the check is known", lambda: fleet.passing() == HOSTS)

        # The old servers start again, as after a power cut: they find each other, but no agent.
        for server in old:
            server.start()
        wait_for("they have a leader", old[0].leader_address)
        put(hosts[0], "/v1/kv/after", "new")
        assert fleet.servers[2].kv_get("after") == b'"new"'
        assert old[0].kv_get("after") is None
        assert set(old[0].members()) <= {server.name for server in old}
        assert all(hosts[0].members()[server.name] != ALIVE for server in old)
        for server in old:
            server.close()

        fleet.move(fleet.start.servers("last", fleet.consul))


@pytest.mark.slow
def test_a_move_that_fails_is_undone_by_starting_the_old_servers(consul: str, tmp_path: Path) -> None:
    with ExitStack() as stack:
        fleet = Fleet(stack, tmp_path, consul)
        before = fleet.locks()
        new = fleet.start.servers("new", PYCONSUL)

        def read(line: str) -> None:
            if "Nobody can write" in line:
                new[0].close()

        code, output = fleet.migrate(new, read)
        assert code == 1
        names, agent = re.findall(r"in this order: (.+)\. Then run on .+: consul join (.+)", output)[0]
        servers = {server.name: server for server in fleet.servers}
        again = [servers[name] for name in names.split(", ")]
        for server in again:
            server.wait_exit()
            server.start()
        put(again[0], f"/v1/agent/join/{agent}")
        wait_for("writes work", lambda: fleet.hosts[0].request("PUT", "/v1/kv/after", b"1").body == b"true")
        assert fleet.locks() == before


@contextmanager
def writing(hosts: Sequence[AgentProcess]) -> Iterator[dict[str, float]]:
    """A program on each host writes all the time. Gives for each the longest time in which no write was confirmed."""
    stop = threading.Event()
    longest = dict.fromkeys((host.name for host in hosts), 0.0)

    def write(host: AgentProcess) -> None:
        last = CLOCK.monotonic()
        while not stop.wait(WRITES_EVERY_S):
            confirmed = False
            with suppress(OSError, HTTPException):
                confirmed = host.request("PUT", f"/v1/kv/beat/{host.name}", str(last).encode(), 2.0).status == 200
            longest[host.name] = max(longest[host.name], CLOCK.monotonic() - last)
            if confirmed:
                last = CLOCK.monotonic()

    writers = [threading.Thread(target=write, args=(host,)) for host in hosts]
    for writer in writers:
        writer.start()
    try:
        yield longest
    finally:
        stop.set()
        for writer in writers:
            writer.join()


@pytest.mark.soak
@pytest.mark.skipif(REASON is not None, reason=str(REASON))
def test_twenty_hosts_move_under_load_and_back(consul: str, tmp_path: Path) -> None:
    """With ``-s``, it prints how long their programs could not write."""
    chance, book = random.Random(1), history.Book()
    with ExitStack() as stack:
        fleet = Fleet(stack, tmp_path, consul, MANY_HOSTS, Site(stack))
        for name, program in (("pyconsul", PYCONSUL), ("consul", fleet.consul)):
            servers = fleet.start.servers(name, program)
            with under_load(fleet.hosts, book, chance, 3), writing(fleet.hosts) as longest:
                fleet.move(servers)
            pauses = sorted(longest.values())
            print(
                f"To {name}: programs could not write for {pauses[0]:.1f} s at least, "
                f"{pauses[MANY_HOSTS // 2]:.1f} s in the middle, {pauses[-1]:.1f} s at most."
            )
        last_reads([fleet.hosts[0], fleet.servers[0]], book)
        book.save(tmp_path / "history.jsonl")
        counts = history.judge(history.load(tmp_path / "history.jsonl"))
        print(counts)
        assert counts["answered"] and counts["locks held"]
