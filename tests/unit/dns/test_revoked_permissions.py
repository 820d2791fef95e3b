"""No answer outlives the rights it was made with, also where tokens have to be asked for."""

import asyncio
import logging

import dns.message
import dns.rcode
import pytest

from pyconsul.acl.rules import parse_rules
from pyconsul.api.acl_filter import acl_filtered
from pyconsul.dns.backend import LocalDnsBackend
from pyconsul.dns.responder import DnsMetrics, Responder
from pyconsul.model.catalog import Health, Node, Service
from pyconsul.model.prepared_query import PreparedQuery, ServiceQuery
from pyconsul.rpc.forwarding.tokens import RemoteResolver, TokenRules
from pyconsul.server.backend import LookupResult
from pyconsul.state.fsm.commands import PreparedQuerySet, Register
from pyconsul.telemetry.metrics import Metrics
from pyconsul.testing.local_backend import LocalBackend
from tests.support.seeds import seeded_random
from tests.support.set_clock import SetClock

pytestmark = pytest.mark.access_control

READS = parse_rules('node_prefix "" { policy = "read" } service_prefix "" { policy = "read" }')


class Secondary:
    """A server without a copy of the tokens. ``rules``: what the primary says of each; ``far``: the address of any
    node in another datacenter."""

    def __init__(self, ttl: float) -> None:
        self.rules, self.far, self.clock = {"default": READS, "of the query": READS}, "10.1.0.1", SetClock()
        consensus = LocalBackend().consensus
        consensus.apply(Register(Node("", "n", "10.0.0.1", "dc1"), Service("n", "web", "web"), [], False))
        query = PreparedQuery("id", "q", token="of the query", service=ServiceQuery("web"))
        consensus.apply(PreparedQuerySet(query, is_new=True))
        tokens = RemoteResolver(self._ask, self.clock, ttl, "extend-cache", default=False, metrics=Metrics())
        directory = LocalDnsBackend(
            consensus, "dc1", self.clock, seeded_random(1), "n",
            lambda secret: acl_filtered(tokens.resolve(secret), consensus.store),
            lambda: "default", tokens.prefetch, self,
        )  # fmt: skip
        times = DnsMetrics(Metrics(), "n", self.clock.monotonic)
        self._responder = Responder(directory, seeded_random(1), logging.getLogger("dns"), times)

    async def _ask(self, secret: str) -> TokenRules:
        return TokenRules("accessor", list(self.rules[secret]))

    def knows(self, datacenter: str) -> bool:
        return True

    async def node(self, datacenter: str, name: str, secret: str) -> LookupResult:
        return LookupResult([Health(Node("", name, self.far, datacenter), Service(name, "", ""), [])], datacenter)

    async def answer(self, name: str) -> str:
        """The address, or the code. It is asked twice, so that a cache has it."""
        for _ in range(2):
            came = asyncio.get_running_loop().create_future()
            self._responder.respond(dns.message.make_query(f"{name}.consul", "A").to_wire(), False, came.set_result)
            found = dns.message.from_wire(await asyncio.wait_for(came, 30))
        return str(found.answer[0][0]) if found.answer else dns.rcode.to_text(found.rcode())


async def test_revoking_the_default_tokens_rules_gives_nxdomain_after_the_token_ttl() -> None:
    server = Secondary(ttl=30)
    assert await server.answer("n.node") == "10.0.0.1"
    server.rules["default"] = []
    server.clock.now += 31
    assert await server.answer("n.node") == "NXDOMAIN"


async def test_revoking_a_prepared_query_tokens_rules_gives_nxdomain_at_once_with_zero_ttl() -> None:
    server = Secondary(ttl=0)
    assert await server.answer("q.query") == "10.0.0.1"
    server.rules["of the query"] = []
    assert await server.answer("q.query") == "NXDOMAIN"


async def test_nodes_of_other_datacenters_are_not_cached() -> None:
    server = Secondary(ttl=30)
    assert await server.answer("db.node.dc2") == "10.1.0.1"
    server.far = "10.1.0.2"
    assert await server.answer("db.node.dc2") == "10.1.0.2"
