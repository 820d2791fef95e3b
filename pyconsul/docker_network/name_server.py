"""The DNS server that resolves the names of containers on other hosts.

Docker's embedded DNS knows only its host's containers, and forwards other queries to the servers in daemon.json, one of
which is ADDRESS. Each network has that address in its own namespace, so the socket that receives a query tells which
network it came from.

A query for an unknown name is either forwarded, to the host's resolver and the agent, or answered with REFUSED. REFUSED
makes Docker try its next server, which NXDOMAIN would not. It is the answer for containers with only internal networks,
for other hosts of the LAN, and for all containers if ``-resolve`` is off. The installer turns that flag off by default
if the administrator has chosen servers in daemon.json.
"""

import asyncio
import logging
from bisect import bisect
from collections.abc import Callable
from functools import partial
from ipaddress import ip_address
from itertools import accumulate

from pyconsul.dns import wire
from pyconsul.dns.names import reversed_address
from pyconsul.dns.responder import Send
from pyconsul.docker_network.agent_resolver import AgentResolver
from pyconsul.errors import DecodeError
from pyconsul.system.clock import Random
from pyconsul.system.tasks import Tasks

ADDRESS = "169.254.53.53"
PORT = 53
TTL_SECONDS = 5
PAUSES, PAUSE_SECONDS = 50, 0.02
"""How many times, and for how long each, a response is delayed while the client's network priorities are unknown."""

Find = Callable[[str, str], list[str] | None]
"""A function that takes the client's address and a name, and returns the name's addresses."""
FindName = Callable[[str, str], str | None]
"""A function that takes the client's address and an address to look up in reverse, and returns a name."""

logger = logging.getLogger("docker-network")


class NameServer:
    """The DNS responder for the container names of one overlay network.

    Other names are forwarded to ``resolver``, if ``may_recurse`` allows that for the client. The response is delayed
    briefly while ``is_undecided(client, name)`` says that the right answer is not known yet.
    """

    def __init__(
        self,
        find: Find,
        find_name: FindName,
        random: Random,
        resolver: AgentResolver | None,
        may_recurse: Callable[[str], bool],
        is_undecided: Callable[[str, str], bool] = lambda client, name: False,
    ) -> None:
        self._is_undecided = is_undecided
        self._find = find
        self._find_name = find_name
        self._random = random
        self._resolver = resolver
        self._may_recurse = may_recurse
        self._tasks = Tasks(lambda error: logger.error("A question failed", exc_info=error))

    def respond(
        self, message: bytes, over_tcp: bool, send: Send, client: str = "", size_max: int = wire.MESSAGE_MAX
    ) -> None:
        """Answers a DNS query by calling ``send`` once, now or later. Raises DecodeError if the message is no query."""
        try:
            question = wire.read_question(message)
        except wire.RcodeError as error:
            send(wire.write_rcode(error.question, error.code))
            return
        answer = partial(self._answer, message, question, over_tcp, send, client)
        if self._is_undecided(client, question.name):
            self._tasks.start(self._answer_later(answer, client, question.name))
        else:
            answer()

    async def _answer_later(self, answer: Callable[[], None], client: str, name: str) -> None:
        for _ in range(PAUSES):
            await asyncio.sleep(PAUSE_SECONDS)
            if not self._is_undecided(client, name):
                break
        answer()

    def _answer(self, message: bytes, question: wire.Question, over_tcp: bool, send: Send, client: str) -> None:
        records = self._pointers(client, question.name) or self._addresses(client, question.name)
        if records:
            send(self._authoritative_answer(question, records, over_tcp))
        elif self._resolver is not None and self._may_recurse(client):
            self._tasks.start(self._forward(self._resolver, message, question, over_tcp, send))
        else:
            send(wire.write_rcode(question, wire.REFUSED))

    def _addresses(self, client: str, name: str) -> list[wire.Record]:
        addresses = self._find(client, name) or ()
        return list(filter(None, (wire.address_record("", TTL_SECONDS, address) for address in addresses)))

    def _pointers(self, client: str, name: str) -> list[wire.Record]:
        if not name.lower().endswith(".arpa"):
            return []
        try:
            target = self._find_name(client, str(ip_address(reversed_address(name.lower()))))
            return [wire.Record("", wire.PTR, TTL_SECONDS, target=target)] if target and wire.name_bytes(target) else []
        # The query does not encode an IP address, or the container's name is not a valid DNS name.
        except ValueError, DecodeError:
            return []

    def _authoritative_answer(self, question: wire.Question, records: list[wire.Record], over_tcp: bool) -> bytes:
        """Returns the records in random order. If they do not all fit, the answer says so, and has those that do."""
        wanted = [record for record in records if question.type in (record.type, wire.ANY)]
        self._random.shuffle(wanted)
        size_max = wire.MESSAGE_MAX if over_tcp else max(question.payload or 0, wire.PLAIN_MAX)
        room = size_max - len(wire.write_rcode(question, wire.NOERROR))
        count = bisect(list(accumulate(wire.MessageWriter(question, compress=True).add(wanted))), room)
        writer = wire.MessageWriter(question, compress=True)
        writer.add(wanted[:count])
        return writer.end(wire.AUTHORITATIVE | (wire.TRUNCATED if count < len(wanted) else 0))

    async def _forward(
        self, resolver: AgentResolver, message: bytes, question: wire.Question, over_tcp: bool, send: Send
    ) -> None:
        answer = await resolver.ask(message, over_tcp)
        send(answer or wire.write_rcode(question, wire.SERVFAIL | wire.RECURSION_AVAILABLE))

    async def stop(self) -> None:
        await self._tasks.stop()
