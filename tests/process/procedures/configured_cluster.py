"""Three servers and a client agent whose configuration files a test edits, as an operator does."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from tests.kit.processes import AgentProcess, Cluster, call_api, wait_for
from tests.process.procedures.bystander import KINDS, WRITE, Bystander
from tests.support.procedure import Procedure

SERVER_RESTART = "When a server stops, writes in flight may fail"
OWN_RESTART = (
    "While an agent restarts, it answers no requests, its services can be missing from DNS, and its sessions can lose "
    "their locks"
)


class ConfiguredCluster(Cluster):
    def __init__(self, folder: Path, extra: Sequence[str], token: str, *, failover: bool = True) -> None:
        super().__init__(folder, 3, extra, token=token, failover=failover)
        self.client = self.new_client(9)
        self.everyone = [*self.agents, self.client]
        for agent in self.everyone:
            (folder / agent.name).mkdir()
            agent.arguments += [f"-config-dir={folder / agent.name}", "-retry-interval=1s"]
            agent.arguments += [f"-retry-join={server.address}" for server in self.agents if server is not agent]

    def configure(self, agent: AgentProcess, text: str, file: str = "agent.hcl") -> None:
        (self.folder / agent.name / file).write_text(text)

    def bystander(self, page: Procedure, token: str | None = None) -> Bystander:
        return Bystander(self.client, page, token, self.agents[0])

    def rolling_restart(self, bystander: Bystander) -> None:
        """As docs/operate/agents.md describes it. The bystander's page must name what each restart interrupts."""
        for server in [*self.followers(), self.leader()]:
            with bystander.allowing([WRITE], SERVER_RESTART), bystander.allowing(KINDS, OWN_RESTART, at=server):
                if server is self.leader():
                    call_api(server, "POST", "/v1/operator/raft/transfer-leader")
                    wait_for("another server leads", lambda: self.leader() is not server)  # noqa: B023
                server.restart()
                self.wait_until_whole()
        with bystander.allowing(KINDS, OWN_RESTART, at=self.client):
            self.client.terminate()
            wait_for("the client agent has left the catalog", lambda: self.client.name not in self.agents[0].catalog())
            self.client.start()
            self.wait_until_whole()


@contextmanager
def configured_cluster(
    folder: Path, extra: Sequence[str] = (), token: str = "", *, failover: bool = True
) -> Iterator[ConfiguredCluster]:
    with ConfiguredCluster(folder, extra, token, failover=failover) as cluster:
        cluster.start()
        cluster.client.start()
        cluster.wait_until_whole()
        yield cluster
    cluster.assert_no_tracebacks()
