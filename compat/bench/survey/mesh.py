"""The survey's rows for the service mesh's intentions, discovery chains and certificates."""

from functools import partial
from typing import Any

from compat.bench.survey.subject import Row, Subject
from compat.bench.waiting import wait_until

SOURCES = 10
INTENTIONS, LEAF = "/v1/connect/intentions", "/v1/agent/connect/ca/leaf"
CLIENT = "spiffe://11111111-2222-3333-4444-555555555555.consul/ns/default/dc/dc1/svc/c1"


class Mesh(Subject):
    """1,000 intentions to 100 services."""

    name = "mesh"

    def settings(self) -> dict[str, Any]:
        return {"connect": {"enabled": True}}

    def fill(self) -> None:
        wait_until(lambda: self.agent.call("GET", f"{LEAF}/first"), "the start of the CA")
        for number in range(self.scaled(100)):
            self.write_intentions(number)

    def rows(self) -> list[Row]:
        change = partial(self.write_intentions, 0)
        return [
            Row("write 10 intentions", change, 20),
            self.reading("a change, list of intentions", INTENTIONS, change, 5),
            self.reading("list of config entries", "/v1/config/service-intentions"),
            self.reading("match intentions", f"{INTENTIONS}/match?by=destination&name=s1", times=100),
            self.reading("match intentions by source", f"{INTENTIONS}/match?by=source&name=c1", times=20),
            self.reading("check an intention", f"{INTENTIONS}/check?source=c1&destination=s1", times=100),
            Row("authorize", self.authorize, 100),
            self.reading("a discovery chain", "/v1/discovery-chain/s1", times=100),
            Row("a new leaf certificate", lambda: self.get(f"{LEAF}/w{self.next_number()}"), 15),
        ]

    def write_intentions(self, destination: int) -> None:
        description = str(self.next_number())
        sources = [{"Name": f"c{number}", "Action": "allow", "Description": description} for number in range(SOURCES)]
        self.put("/v1/config", {"Kind": "service-intentions", "Name": f"s{destination}", "Sources": sources})

    def authorize(self) -> None:
        self.connection.call("POST", "/v1/agent/connect/authorize", {"Target": "s1", "ClientCertURI": CLIENT})
