"""Recordings of three servers and a client, played in their order against real agents: join, members, raft, autopilot,
events, leaving, deaths."""

import json
import re
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import msgspec
import pytest

from compat.replay.cli.agents import Stage
from compat.replay.cli.exceptions import THREE_SERVER_EXCEPTIONS
from compat.replay.cli.masks import masked
from compat.replay.cli.recordings import Recording, load
from tests.kit.processes import AgentProcess, sees, wait_for

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

APART = "docker1, docker2 and docker3 (127.0.0.43, .44, .45) each started"
TOGETHER = "docker1, docker2 and docker3 (127.0.0.43, .44, .45) joined"
TWO = "docker1 and docker2 joined, docker3 alone"
HURRY = ["-hcl", 'performance { rpc_hold_timeout = "500ms" leave_drain_time = "500ms" }']
PATIENCE_S = 60.0
NEEDS_NO_PATIENCE = re.compile(r"^(join|leave|force-leave|event|exec)$")


class ThreeServerStage(Stage):
    """What happens between the recordings. Each change is made once, when the first setup names it."""

    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        for number in (1, 2, 3):
            self.agent(f"docker{number}", 42 + number, "-bootstrap-expect", "2", *HURRY)
        self.done: set[str] = set()

    def once(self, what: str) -> bool:
        new = what not in self.done
        self.done.add(what)
        return new

    def leads(self, name: str) -> AgentProcess:
        """Makes this server the leader."""
        agent = self.agents[name]

        def does() -> bool:
            if agent.leader_address().startswith(f"{agent.address}:"):
                return True
            node_id = agent.request("GET", "/v1/agent/self").json()["Config"]["NodeID"]
            agent.request("POST", f"/v1/operator/raft/transfer-leader?id={node_id}")
            return False

        wait_for(f"{name} leads", does)
        return agent

    def status(self, name: str, status: int) -> None:
        for agent in self.agents.values():
            if agent.running and agent.name != name:
                wait_for(
                    f"{agent.name} sees {name} with status {status}",
                    partial(lambda agent: agent.members().get(name) == status, agent),
                )

    def together(self, *names: str) -> None:
        for name in names:
            wait_for(f"{name} sees all", partial(sees, self.agents[name], set(names)))
        first = self.agents[names[0]]
        servers = {name for name in names if name.startswith("docker")}
        wait_for(f"{names} are in the catalog", lambda: first.catalog() >= set(names))
        wait_for(f"{servers} vote", lambda: first.voters() >= servers)

    def locate(self, *names: str) -> None:
        """Tells the catalog where these are; by themselves agents do so only every 15 to 30 s."""
        first = self.agents[names[0]]
        place = {"Vec": [0.0] * 8, "Error": 1.5, "Adjustment": 0.0, "Height": 1e-05}
        for name in names:
            body = json.dumps({"Node": name, "Coord": place}).encode()
            assert first.request("PUT", "/v1/coordinate/update", body).status == 200

        def located() -> set[str]:
            return {one["Node"] for one in first.request("GET", "/v1/coordinate/nodes").json()}

        wait_for(f"{names} are located", lambda: located() >= set(names))

    def stabilize_soon(self) -> None:
        """The recordings set 15 s before a new server may vote."""
        path = "/v1/operator/autopilot/configuration"
        config = self.agents["docker1"].request("GET", path).json()
        body = json.dumps(config | {"ServerStabilizationTime": "1s"}).encode()
        assert self.agents["docker1"].request("PUT", path, body).status == 200

    def prepare(self, recording: Recording) -> None:
        setup = recording.setup
        if setup.startswith(TOGETHER) and self.once("together"):
            self.leads("docker2")
        if recording.title == "operator raft: list-peers":
            self.together("docker1", "docker2", "docker3")
            self.leads("docker2")
        if "client1 (127.0.0.46) joined" in setup and self.once("client"):
            client = self.agent("client1", 46, "-retry-join", self.block.address(43), server=False)
            client.start()
            self.together("docker1", "docker2", "docker3", "client1")
            self.locate("docker1", "docker2")
            self.stabilize_soon()
        if "client1 was killed" in setup and self.once("client killed"):
            self.agents["client1"].kill9()
            self.status("client1", 4)
        if recording.title == "leave: extra argument":
            self.agents["client1"].start()
            self.together("docker1", "docker2", "docker3", "client1")
        if "docker3 left and was started again" in setup and self.once("docker3 again"):
            self.agents["docker3"].wait_exit()
            self.agents["docker3"].start()
        if "docker3 left, came" in setup and self.once("docker3 joins"):
            self.agents["docker3"].request("PUT", f"/v1/agent/join/{self.block.address(43)}")
            self.together("docker1", "docker2", "docker3")
        if "the leader was killed" in setup and self.once("leader killed"):
            self.leads("docker2").kill9()
            self.status("docker2", 4)
            self.leads("docker1")
        if recording.title == "force-leave: failed server":
            self.status("docker2", 4)
        if recording.title == "operator raft: remove-peer by id":
            self.agents["docker2"].start()
            self.agents["docker2"].request("PUT", f"/v1/agent/join/{self.block.address(43)}")
            self.together("docker1", "docker2", "docker3")
            self.leads("docker1")
        if recording.title == "leave: leader server":
            self.leads("docker3")  # a new leader takes the removed server back at once, an old one within a minute
            self.together("docker1", "docker2", "docker3")
            self.leads("docker1")

    def ids(self, recording: Recording) -> Recording:
        """``-id`` of the recorded docker2 is that of ours."""
        if recording.name not in ("remove-peer by id", "transfer-leader -id"):
            return recording
        node_id = self.agents["docker2"].request("GET", "/v1/agent/self").json()["Config"]["NodeID"]
        argv = [f"-id={node_id}" if word.startswith("-id=") else word for word in recording.argv]
        return msgspec.structs.replace(recording, argv=argv)


def played() -> list[Recording]:
    """In their order. The last ones were made with a cluster whose agents all run: they go before anybody leaves."""
    found = [each for each in load() if each.setup.startswith((APART, TOGETHER, TWO))]
    gone = next(at for at, each in enumerate(found) if each.title == "members: with a failed node")
    left = next(at for at, each in enumerate(found) if each.title == "members: after the leave of the leader") + 1
    return found[:gone] + found[left:] + found[gone:left]


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[ThreeServerStage]:
    cluster = ThreeServerStage(tmp_path)
    yield cluster
    cluster.close()


def test_commands_against_three_servers_match_consuls_recorded_output(
    cluster: ThreeServerStage, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(cluster.folder)
    for agent in cluster.agents.values():
        agent.start(wait=False)
    for agent in cluster.agents.values():
        agent.wait_until_serving()
    for recording in played():
        cluster.prepare(recording)
        patience_s = 0 if NEEDS_NO_PATIENCE.match(recording.group) else PATIENCE_S
        if recording.exit == 1:
            patience_s = 0
        cluster.play(cluster.ids(recording), THREE_SERVER_EXCEPTIONS, partial(masked, recording), patience_s)
    cluster.report("three servers and a client")
