"""Three agents on three hosts (network namespaces), clients at all of them, and somebody who breaks things meanwhile.

What the clients saw is saved as history.jsonl, then checked by history.py: each key's history has an explanation, no
acknowledged write is missing at the end, no lock was held twice. What followers of the stream received is saved as
stream.jsonl, and checked by stream_history.py. NEMESIS_SECONDS=600 is the long version, NEMESIS_ACCESS=1 the one with
access control.
"""

import json
import os
import random
import subprocess
import threading
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path

import pytest

from tests.kit.processes import (
    HTTP_PORT,
    MANAGEMENT,
    PYCONSUL,
    AgentProcess,
    Response,
    acl_flags,
    closing_agents,
    request,
    wait_for,
)
from tests.support import history, stream_history
from tests.support.load import last_reads, reads, under_load
from tests.support.netns import ADDRESSES, in_namespace, reason_against, three_hosts
from tests.support.soak import scaled
from tests.support.stream_load import Address, StreamLoad

SECONDS = float(os.environ.get("NEMESIS_SECONDS", "60"))
ACL_FLAGS = ("-log-level=trace", *acl_flags())
GUARDED = bool(os.environ.get("NEMESIS_ACCESS"))
SEED = int(os.environ.get("NEMESIS_SEED", "1"))
CLIENTS = 6
DISK_BYTES = 64 << 20
FILLER = "filler"
LINK = "ens33"
CLIENT_AGENT_PORT = 8510
RESTORES = scaled(15, at_least=3)
REASON = reason_against()

pytestmark = [
    pytest.mark.timeout(SECONDS * 2 + 240),
    pytest.mark.skipif(REASON is not None, reason=str(REASON)),
    pytest.mark.consensus,
]


def run(*command: str) -> None:
    done = subprocess.run(command, capture_output=True, text=True, timeout=20, check=False)
    if done.returncode != 0:
        raise OSError(f"{' '.join(command)}: {done.stderr.strip()}")


class NamespaceAgent(AgentProcess):
    """Requests are made from outside, through a link of the host's own that the nemesis leaves alone."""

    def __init__(self, number: int, host: str, folder: Path, door: str) -> None:
        self.host = host
        self.door = door
        address = ADDRESSES[number]
        super().__init__(f"docker{number + 1}", address, folder, [], prefix=in_namespace(host), program=PYCONSUL)
        self.arguments = ["-server", "-bootstrap-expect", "3", "-data-dir", str(self.data_dir), "-node", self.name]
        self.arguments += ["-bind", address, "-client", "0.0.0.0"]
        if GUARDED:
            self.arguments += ACL_FLAGS
            self.token = MANAGEMENT
        for other in ADDRESSES:
            if other != address:
                self.arguments += ["-retry-join", other]

    def request(
        self, method: str, path: str, body: bytes = b"", timeout_s: float = 15.0, token: str | None = None
    ) -> Response:
        return request(self.door, method, path, body, timeout_s, token=self.token if token is None else token)


@contextmanager
def three_agents(folder: Path) -> Iterator[list[NamespaceAgent]]:
    """Every host has a second link to this machine, for the clients, and a small disk of its own."""
    with three_hosts() as hosts:
        agents: list[NamespaceAgent] = []
        mounted: list[Path] = []
        try:
            for number, host in enumerate(hosts):
                # Outside: 10.231.<n>.1, inside .2; names of links have at most 15 letters.
                link = f"nem{os.getpid() % 100000}x{number}"
                inside = f"10.231.{os.getpid() % 250}.{4 * number + 2}"
                outside = f"10.231.{os.getpid() % 250}.{4 * number + 1}"
                run("ip", "link", "add", link, "type", "veth", "peer", "name", "door", "netns", host)
                run("ip", "address", "add", f"{outside}/30", "dev", link)
                run("ip", "link", "set", link, "up")
                run("ip", "-n", host, "address", "add", f"{inside}/30", "dev", "door")
                run("ip", "-n", host, "link", "set", "door", "up")
                agent = NamespaceAgent(number, host, folder, inside)
                agent.data_dir.mkdir(parents=True)
                run("mount", "-t", "tmpfs", "-o", f"size={DISK_BYTES}", "tmpfs", str(agent.data_dir))
                mounted.append(agent.data_dir)
                agents.append(agent)
            yield agents
        finally:
            for agent in agents:
                agent.close()
                agent.show_log()
            for path in mounted:
                run("umount", "-l", str(path))


def misdirect(sender: NamespaceAgent, receiver: NamespaceAgent) -> None:
    where = ("to", receiver.address, "lladdr", "02:00:00:00:00:99", "nud", "permanent", "dev", LINK)
    run("ip", "-n", sender.host, "neigh", "replace", *where)


def shape(agent: NamespaceAgent, *discipline: str) -> None:
    run(*in_namespace(agent.host), "tc", "qdisc", "replace", "dev", LINK, "root", *discipline)


class Nemesis:
    """One fault at a time, or two; each ends before the run does. ``counts``: what was done how often."""

    def __init__(self, agents: list[NamespaceAgent], chance: random.Random) -> None:
        self.agents = agents
        self.chance = chance
        self.counts: Counter[str] = Counter()
        self.stop = threading.Event()
        self.failure: BaseException | None = None

    def work(self) -> None:
        try:
            while not self.stop.wait(self.chance.uniform(1.0, 4.0)):
                self.strike()
        except BaseException as error:
            self.failure = error

    def strike(self) -> None:
        kinds: list[Callable[[], None]] = [
            self.kill, self.pause, self.cut_off, self.deaf, self.mute, self.slow, self.fill, self.restart_all
        ]  # fmt: skip
        for act in self.chance.sample(kinds, self.chance.choice([1, 1, 2])):
            act()
        self.heal()

    def victim(self) -> NamespaceAgent:
        return self.chance.choice(self.agents)

    def hold(self, low: float = 1.0, high: float = 5.0) -> None:
        self.stop.wait(self.chance.uniform(low, high))

    def kill(self) -> None:
        self.counts["kill -9"] += 1
        agent = self.victim()
        if agent.running:
            agent.kill9()
        self.hold(0.1, 3.0)
        agent.start(wait=False)

    def restart_all(self) -> None:
        self.counts["kill -9 of all"] += 1
        for agent in self.agents:
            if agent.running:
                agent.kill9()
        for agent in self.agents:
            agent.start(wait=False)

    def pause(self) -> None:
        self.counts["SIGSTOP"] += 1
        agent = self.victim()
        if agent.running:
            agent.pause()
            self.hold(0.3, 4.0)
            agent.resume()

    def silence(self, agent: NamespaceAgent, *, hears: bool, speaks: bool) -> None:
        """What is sent that way goes to a hardware address that nobody has, so it is lost without a word."""
        for other in self.agents:
            if other is not agent:
                if not speaks:
                    misdirect(agent, other)
                if not hears:
                    misdirect(other, agent)
        self.hold()

    def cut_off(self) -> None:
        self.counts["partition"] += 1
        self.silence(self.victim(), hears=False, speaks=False)

    def deaf(self) -> None:
        self.counts["one-way partition (hears nothing)"] += 1
        self.silence(self.victim(), hears=False, speaks=True)

    def mute(self) -> None:
        self.counts["one-way partition (is not heard)"] += 1
        self.silence(self.victim(), hears=True, speaks=False)

    def slow(self) -> None:
        agent = self.victim()
        delay = f"{self.chance.randint(20, 200)}ms"
        try:
            shape(agent, "netem", "delay", delay, "30ms", "loss", f"{self.chance.randint(0, 15)}%")
            self.counts["slow network (netem)"] += 1
        except OSError:  # not in this kernel: little bandwidth has queues and losses too
            shape(agent, "tbf", "rate", f"{self.chance.randint(50, 400)}kbit", "burst", "5kb", "latency", "400ms")
            self.counts["slow network (tbf)"] += 1
        self.hold()

    def fill(self) -> None:
        self.counts["disk full"] += 1
        path = self.victim().data_dir / FILLER
        with suppress(OSError), path.open("wb", buffering=0) as file:  # ends with "no space left"
            while True:
                file.write(bytes(65536))
        self.hold()
        path.unlink()

    def restore(self, streams: StreamLoad) -> None:
        """One server is down meanwhile. No fault of ``strike``, since it undoes acknowledged writes."""
        self.counts["restore"] += 1
        wait_for("three servers vote, so that two are a majority", lambda: len(self.agents[0].voters()) == 3)
        down = self.victim()
        down.kill9()
        streams.restore([server for server in streams.servers if server.server != down.name])
        down.start(wait=False)

    def heal(self) -> None:
        for agent in self.agents:
            with suppress(OSError):  # it was not slow
                run(*in_namespace(agent.host), "tc", "qdisc", "del", "dev", LINK, "root")
            run("ip", "-n", agent.host, "neigh", "flush", "dev", LINK, "nud", "permanent")
            (agent.data_dir / FILLER).unlink(missing_ok=True)
            if not agent.running:
                agent.start(wait=False)


def start(agents: list[NamespaceAgent], flags: Sequence[str] = ()) -> None:
    for agent in agents:
        agent.arguments += flags
        agent.start(wait=False)
    for agent in agents:
        agent.wait_until_serving()
        agent.wait_for_leader()
    wait_for("three servers vote", lambda: len(agents[0].voters()) == 3)


def wait_until_healed(agents: list[NamespaceAgent]) -> None:
    for agent in agents:
        agent.wait_until_serving()
    for agent in agents:
        wait_for(f"{agent.name} serves reads again", partial(reads, agent))


@contextmanager
def followed(agents: list[NamespaceAgent], folder: Path) -> Iterator[StreamLoad]:
    """During the block, streams are followed at the servers, and at a client agent on the first one's host."""
    first = agents[0]
    flags = ["-node", "client", "-data-dir", str(folder / "client-data"), "-bind", first.address, "-client", "0.0.0.0"]
    flags += [f"-http-port={CLIENT_AGENT_PORT}", "-dns-port=-1", "-serf-lan-port=8311"]
    flags += [*(f"-retry-join={address}:8301" for address in ADDRESSES), *(ACL_FLAGS if GUARDED else ())]
    client = AgentProcess("client", first.address, folder, flags, prefix=in_namespace(first.host))
    servers = [Address(agent.name, agent.door, HTTP_PORT) for agent in agents]
    streams = StreamLoad(servers, Address(None, first.door, CLIENT_AGENT_PORT), first.token, SEED)
    try:
        with closing_agents([client]):
            client.start(wait=False)
            with streams.running():
                yield streams
        for agent in agents:
            assert "Traceback (most recent call last)" not in agent.log(), agent.log()[-5000:]
            streams.note_snapshots(agent.name, agent.log())
    finally:
        (folder / "stream.jsonl").write_text("".join(json.dumps(line) + "\n" for line in streams.lines))


def judge_streams(folder: Path) -> dict[str, Counter[str]]:
    counts = stream_history.judge(history.load(folder / "stream.jsonl"))
    for name, counted in counts.items():
        print(f"follower {name}: {dict(counted)}")
    for name in ("moving", "moving, stale", "Python client"):
        assert counts[name]["resumes at another server"] >= 3, f"{name} has hardly changed servers"
    assert counts["behind a client agent"]["resumes"] >= 3
    assert counts["moving"]["resets by a restore"]
    return counts


@pytest.mark.gate
@pytest.mark.slow
def test_histories_under_faults_are_linearizable(tmp_path: Path) -> None:
    """Also checks streams: if one resumed an entry early or late at another server, or went on across a restore, its
    reader's copy would silently differ from the state.
    """
    chance = random.Random(SEED)
    book = history.Book()
    with three_agents(tmp_path) as agents:
        start(agents)
        nemesis = Nemesis(agents, chance)
        evil = threading.Thread(target=nemesis.work)
        with followed(agents, tmp_path) as streams:
            try:
                with under_load(agents, book, chance, CLIENTS):
                    evil.start()
                    threading.Event().wait(SECONDS)
                    nemesis.stop.set()
                    evil.join()
                    nemesis.heal()
                    wait_until_healed(agents)
            finally:
                nemesis.stop.set()
                if evil.is_alive():
                    evil.join()
                book.save(tmp_path / "history.jsonl")
            last_reads(agents, book)
            nemesis.restore(streams)
            wait_until_healed(agents)
    book.save(tmp_path / "history.jsonl")
    if nemesis.failure is not None:
        raise nemesis.failure
    counts = history.judge(history.load(tmp_path / "history.jsonl"))
    print(f"nemesis: {dict(nemesis.counts)}; operations: {counts}")
    assert counts["answered"] > 10 * SECONDS, "hardly anything was answered"
    judge_streams(tmp_path)


@pytest.mark.soak
@pytest.mark.timeout(300 + RESTORES * 60)
def test_streams_stay_consistent_under_faults_with_many_restores_and_a_short_log(tmp_path: Path) -> None:
    """Servers often load a Raft snapshot here. If one resumed a stream from before that snapshot, the reader's copy
    would silently differ from the state.
    """
    with three_agents(tmp_path) as agents:
        start(agents, ['-hcl=raft_snapshot_threshold = 40 raft_snapshot_interval = "1s" raft_trailing_logs = 20'])
        nemesis = Nemesis(agents, random.Random(SEED))
        with followed(agents, tmp_path) as streams:
            for _ in range(RESTORES):
                for _ in range(2):
                    nemesis.strike()
                    nemesis.hold(1.0, 3.0)
                nemesis.restore(streams)
            wait_until_healed(agents)
            with streams.absence:
                nemesis.hold(10.0, 10.0)
                nemesis.restart_all()
                wait_until_healed(agents)
    print(f"nemesis: {dict(nemesis.counts)}")
    total = sum(judge_streams(tmp_path).values(), Counter[str]())
    assert total["resets by a restore"] and total["resumes at another server"]
    assert total["writes without a response"]
