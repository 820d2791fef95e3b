"""The survey's rows for one large service: its health, DNS and prepared queries."""

import socket
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

import dns.message

from compat.bench.survey.connection import TIMEOUT_SECONDS
from compat.bench.survey.registered import READS_CATALOG, Registered, catalog_operations
from compat.bench.survey.subject import Done, Row, filtered

DNS_PORT = 8600
DATAGRAM_BYTES_MAX = 65_535
CLIENTS = 20
CHURN_SECONDS, CHANGES_PER_SECOND = 3.0, 10
COORDINATES_MAX = 500
HEALTH = "/v1/health/service/web"


class LargeService(Registered):
    """One service of 2,000 instances on 1,000 nodes, at a server with ACLs."""

    name = "service"

    def fill(self) -> None:
        nodes = self.scaled(1000)
        self.transact(catalog_operations(nodes, self.scaled(2000), lambda number: "web"), at_once=1)
        self.create_reader(READS_CATALOG)
        for name, selection in (("plain", {"OnlyPassing": True, "Tags": ["v0"]}), ("near", {"Near": "n1"})):
            self.connection.call("POST", "/v1/query", {"Name": name, "Service": {"Service": "web", **selection}})
        self.put_all(
            (
                "/v1/coordinate/update",
                {"Node": f"n{n}", "Coord": {"Vec": [n % 97 / 1e4] * 8, "Error": 1, "Height": 1e-5}},
            )
            for n in range(min(nodes, COORDINATES_MAX))
        )
        self.start_client_agent()
        self.put("/v1/agent/token/default", {"Token": self.reader})  # DNS has no other token

    def start_client_agent(self) -> None:
        """Does nothing, because the server itself gets the requests."""

    def rows(self) -> list[Row]:
        change, of_version = self.change_check, filtered(HEALTH, 'Service.Meta.version == "1.0"')
        return [
            Row("a change, 20 DNS A", partial(self.change_and_ask, "web.service", "A", CLIENTS), 5),
            Row("one DNS answer, with 10 changes a second", self.ask_during_changes, 1, warms_up=False),
            Row("a change, 1 DNS A", partial(self.change_and_ask, "web.service", "A", 1)),
            Row("a change, 20 DNS SRV by tag", partial(self.change_and_ask, "v0.web.service", "SRV", CLIENTS), 5),
            Row("20 DNS A", partial(self.ask, "web.service", "A", CLIENTS), 5),
            Row("20 DNS A of a prepared query", partial(self.ask, "plain.query", "A", CLIENTS), 3),
            self.reading("a change, health", f"{HEALTH}?passing", change),
            self.watching("a change wakes 20 health", f"{HEALTH}?passing", change, CLIENTS),
            self.watching("a change wakes 5 health ?filter", of_version, change, 5),
            self.reading("a change, health ?filter", of_version, change),
            self.reading("a change, health ?tag", f"{HEALTH}?tag=v0", change),
            self.reading("a change, health ?near", f"{HEALTH}?near=n1", change),
            self.reading("a deployment, catalog", "/v1/catalog/service/web", partial(self.deploy, "web")),
            self.reading("prepared query, limit 3", "/v1/query/plain/execute?limit=3"),
            self.reading("prepared query, near", "/v1/query/near/execute?limit=3"),
            self.reading("a change, prepared query", "/v1/query/plain/execute", change),
        ]

    @contextmanager
    def questions(self, name: str, kind: str, count: int) -> Iterator[tuple[socket.socket, bytes]]:
        """Sends a question ``count`` times, and waits for as many answers after the block.

        The block gets the socket and the question. Raises RuntimeError if the last answer has no records.
        """
        question = dns.message.make_query(f"{name}.consul", kind).to_wire()
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as udp:
            udp.settimeout(TIMEOUT_SECONDS)
            udp.connect((self.agent.address, DNS_PORT))
            for _ in range(count):
                udp.send(question)
            yield udp, question
            *_, last = [udp.recv(DATAGRAM_BYTES_MAX) for _ in range(count)]
        if not dns.message.from_wire(last).answer:
            raise RuntimeError(f"{self.peer.name} has no {kind} record for {name}")

    def ask(self, name: str, kind: str, count: int) -> None:
        with self.questions(name, kind, count):
            pass

    def change_and_ask(self, name: str, kind: str, count: int) -> None:
        self.change_check()
        self.ask(name, kind, count)

    def ask_during_changes(self) -> Done:
        """Each client asks again as soon as it has its answer."""
        began, changes, answers = time.monotonic(), 0, CLIENTS
        with self.questions("web.service", "A", CLIENTS) as (udp, question):
            while (taken := time.monotonic() - began) < CHURN_SECONDS:
                if changes < taken * CHANGES_PER_SECOND:
                    self.change_check()
                    changes += 1
                udp.recv(DATAGRAM_BYTES_MAX)
                udp.send(question)
                answers += 1
        return Done(answers)


class LargeServiceAtClient(LargeService):
    """The same service through a client agent. The time is that of both agents."""

    name = "client agent"

    def start_client_agent(self) -> None:
        self.talk_to(self.cleanup.enter_context(self.peer.client_agent(self.peer.token)))
