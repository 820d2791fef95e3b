"""Asks this host's agent for the names of services, and lets its last answers stand in during a short outage.

Without an answer, Docker would ask its next DNS server, which tells the client that the service does not exist.
"""

import asyncio
import logging
from typing import NamedTuple

from pyconsul.dns import wire
from pyconsul.dns.recursors import Recursors
from pyconsul.dns.settings import DnsSettings
from pyconsul.docker_network.host_resolver import TIMEOUT_SECONDS
from pyconsul.system.clock import Random
from pyconsul.system.tasks import Tasks

STALE_SECONDS = 60.0
"""How long an answer can stand in for an agent that fails or is silent."""
PATIENCE_SECONDS = 0.5
"""How long a query waits for the agent, if there is an answer to stand in."""
BYTES_MAX = 2_000_000
"""The limit on the total size of the remembered answers. The oldest one is forgotten first."""

logger = logging.getLogger("docker-network")

type _Query = tuple[wire.Question, bool]
"""A question without its message ID, and whether it came over TCP."""


class _Answer(NamedTuple):
    received_at: float
    message: bytes


class AgentAnswers:
    """A DNS forwarder that sends each query to the agent. It is no cache: an answer in time always counts."""

    def __init__(self, random: Random) -> None:
        self._recursors = Recursors(random)
        self._last: dict[_Query, _Answer] = {}
        self._bytes = 0
        self._overdue: set[_Query] = set()
        """The queries that the agent has left unanswered for too long, and for which its answer is still awaited."""
        self._tasks = Tasks(lambda error: logger.error("A query to the agent failed", exc_info=error))

    async def ask(self, address: str, message: bytes, over_tcp: bool) -> bytes | None:
        """Returns the response of the agent at ``HOST:PORT``, or else its last one. Returns None without either."""
        query = wire.read_question(message)._replace(id=0), over_tcp
        last = self._last.get(query)
        if last is None or asyncio.get_running_loop().time() - last.received_at > STALE_SECONDS:
            return await self._fetch(address, message, query)
        if query not in self._overdue:
            fetching = self._tasks.start(self._refresh(address, message, query))
            await asyncio.wait([fetching], timeout=PATIENCE_SECONDS)
            if not fetching.done():
                self._overdue.add(query)
        return message[:2] + self._last.get(query, last).message[2:]

    async def stop(self) -> None:
        await self._tasks.stop()

    async def _refresh(self, address: str, message: bytes, query: _Query) -> None:
        try:
            await self._fetch(address, message, query)
        finally:
            self._overdue.discard(query)

    async def _fetch(self, address: str, message: bytes, query: _Query) -> bytes | None:
        settings = DnsSettings(recursors=(address,), recursor_timeout=TIMEOUT_SECONDS)
        answer = await self._recursors.ask(settings, message, over_tcp=query[1])
        if answer is not None:
            self._forget(query)
            self._last[query] = _Answer(asyncio.get_running_loop().time(), answer)
            self._bytes += len(answer)
            while self._bytes > BYTES_MAX:
                self._forget(next(iter(self._last)))
        return answer

    def _forget(self, query: _Query) -> None:
        if answer := self._last.pop(query, None):
            self._bytes -= len(answer.message)
