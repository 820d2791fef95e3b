"""An agent in memory whose DNS has one service with many instances."""

import dns.flags
import dns.message

from pyconsul.model.catalog import PASSING, Check, Node, Service
from pyconsul.state.fsm.commands import Register
from tests.kit.memory import MemoryAgent

INSTANCES = 100


class WebZone:
    """A service ``web`` with an instance on each of the nodes n0, n1, ..."""

    def __init__(self) -> None:
        agent = MemoryAgent()
        self.consensus, self.metrics, self.responder = agent.backend.consensus, agent.api.metrics, agent.dns
        for number in range(INSTANCES):
            self.register(number)

    def register(self, number: int, address: str = "", status: str = PASSING, meta: str = "") -> None:
        name = f"n{number}"
        node = Node("", name, address or f"10.0.0.{number}", "dc1", meta={"about": meta} if meta else None)
        check = Check("", "c", "c", status, service_id="web")
        self.consensus.apply(Register(node, Service(name, "web", "web", port=80), [check], False))

    def ask(self, name: str, kind: str = "A", payload: int = 0) -> dns.message.Message:
        query = dns.message.make_query(f"{name}.consul", kind, use_edns=0 if payload else -1, payload=payload or None)
        answers: list[bytes] = []
        self.responder.respond(query.to_wire(), False, answers.append)
        found = dns.message.from_wire(answers[0])
        assert found.id == query.id
        assert len(answers[0]) <= (payload or 512)
        return found

    def addresses(self, name: str, kind: str = "A") -> list[str]:
        return [str(record) for rrset in self.ask(name, kind).answer for record in rrset]
