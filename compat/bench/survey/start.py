"""The survey's rows for a server that loads the state: from its own disk, or from the leader as a snapshot."""

from compat.bench.survey.keys import FOLDERS
from compat.bench.survey.registered import catalog_operations
from compat.bench.survey.subject import Row, Subject, after
from compat.bench.waiting import wait_until


class Start(Subject):
    """50,000 keys and 2,000 instances. The time is that of all servers, with their start."""

    name = "start"

    def fill(self) -> None:
        self.write_keys(f"app/d{number % FOLDERS}/k{number}" for number in range(self.scaled(50_000)))
        nodes, instances = self.scaled(400), self.scaled(2000)
        self.transact(catalog_operations(nodes, instances, lambda number: f"s{number % 200}"), at_once=1)
        self.put("/v1/snapshot", self.get("/v1/snapshot"))  # After a restore, the log no longer has these writes.
        self.peer.wait_for_write(self.agent)

    def rows(self) -> list[Row]:
        with_leader = after(lambda: self.peer.wait_for_write(self.agent))
        return [
            Row("a server restarts", self.restart, 1, turns=1, warms_up=False),
            Row("a new server catches up", self.add_server, 1, turns=1, setting=with_leader, warms_up=False),
        ]

    def restart(self) -> None:
        self.restart_agent()
        wait_until(lambda: self.agent.call("GET", "/v1/kv/app/d0/k0?stale"), "the server's return")

    def add_server(self) -> None:
        server = self.cleanup.enter_context(self.peer.joining_agent(is_server=True))
        self.agents.append(server)
        self.put("/v1/kv/last", 1)
        index = self.connection.read_json("/v1/kv/last")[0]["ModifyIndex"]

        def has_caught_up() -> bool:  # A stale read alone proves nothing, because the new server may forward it.
            applied = int(server.call("GET", "/v1/agent/self")["Stats"]["raft"]["applied_index"])
            return applied >= index and server.call("GET", "/v1/kv/last?stale&raw") == 1

        wait_until(has_caught_up, "the new server's catching up")
