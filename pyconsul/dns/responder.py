"""Handles one DNS message: serves it from the cache, the zone or a recursor, and applies the size limits.

Responses about nodes of this datacenter are cached as bytes, until any node or the token's permissions change.
"""

import asyncio
import logging
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any

import msgspec

from pyconsul.dns import wire
from pyconsul.dns.backend import DnsBackend, DnsRequest
from pyconsul.dns.names import in_domain, is_host_name
from pyconsul.dns.recursors import Recursors
from pyconsul.dns.settings import DnsSettings
from pyconsul.dns.truncation import encode_reply, limits_of
from pyconsul.dns.wire import Question, RcodeError, read_question
from pyconsul.dns.zone import Item, Reply
from pyconsul.errors import PyconsulError, RateLimitError
from pyconsul.state.cache import Cache
from pyconsul.system.clock import Random
from pyconsul.system.log import pairs
from pyconsul.system.log_throttle import LogThrottle
from pyconsul.system.tasks import Tasks
from pyconsul.telemetry.metrics import Metrics, SampledTimer
from pyconsul.telemetry.names import DNS_DOMAIN, DNS_REVERSE

REVERSE = ("in-addr.arpa", "ip6.arpa")
EXTERNAL_NAMES_MAX = 16
"""The maximum number of names outside the zone that are resolved through recursors for one response."""

WARNINGS_MAX = 100
"""The most warnings about incomplete responses. Each is logged once, because clients repeat their queries."""
MISSING_INSTANCES = (
    "Not all instances fit into an SRV answer. If the client needs all, raise its EDNS size "
    "(HAProxy: accepted_payload_size)"
)
MISSING_ADDRESSES = "Not all addresses of the targets fit into an SRV answer. The client has to look up the others"
CACHE_BYTES_MAX = 8 * 1024 * 1024

Send = Callable[[bytes], None]


class DnsMetrics:
    """The latency metrics of DNS questions.

    ``node`` is the agent's node name, and ``now`` returns the monotonic time in seconds.
    """

    def __init__(self, metrics: Metrics, node: str, now: Callable[[], float]) -> None:
        self.now = now
        self.domain = SampledTimer(metrics.sample(DNS_DOMAIN, node), now)
        self.reverse = SampledTimer(metrics.sample(DNS_REVERSE, node), now)


class Responder:
    """Turns DNS query messages into response messages, using the cache, the backend or a recursor.

    The attribute ``settings`` may be replaced at any time.
    """

    def __init__(self, directory: DnsBackend, random: Random, logger: logging.Logger, times: DnsMetrics) -> None:
        self.settings = DnsSettings()
        self._directory = directory
        self._times = times
        self.cache: Cache[bytes] = Cache(CACHE_BYTES_MAX)
        """Encoded responses to node lookups, keyed by the query message without its ID."""
        self._recursors = Recursors(random)
        self._logger = logger
        self._throttle = LogThrottle(subjects_max=WARNINGS_MAX)
        self._tasks = Tasks(lambda error: logger.error("a DNS question failed", exc_info=error))

    async def stop(self) -> None:
        await self._tasks.stop()

    def respond(
        self, message: bytes, over_tcp: bool, send: Send, client: str = "", size_max: int = wire.MESSAGE_MAX
    ) -> None:
        """Answers a DNS query by calling ``send`` once with the response, possibly after returning.

        ``client`` is the query's source address. Raises DecodeError, and sends nothing, if the message is not a query.
        """
        began = self._times.now()
        settings, question_bytes = self.settings, message[2:]
        version = (settings, self._directory.version_of_nodes(settings))
        cached = self.cache.find((question_bytes, over_tcp, size_max), version)
        if cached is not None:
            send(message[:2] + cached)
            if self._times.domain.due():
                self._times.domain.add(began)
            return
        try:
            question = read_question(message)
        except RcodeError as error:
            send(wire.write_rcode(error.question, error.code))
            return
        name = question.name.lower()
        domain = next((each for each in settings.domains if in_domain(name, each)), "")
        is_reverse = any(in_domain(name, each) for each in REVERSE)
        if not domain and not is_reverse:
            if settings.recursors:
                self._start(self._recurse(message, question, over_tcp, send), question, send)
            else:
                send(wire.write_rcode(question, wire.REFUSED))
            return

        limits = limits_of(question, settings, over_tcp, size_max)
        times = self._times.domain if domain else self._times.reverse

        def answer(data: bytes) -> None:
            send(data)
            if times.due():
                times.add(began)

        def encoded(reply: Reply) -> bytes:
            flags = wire.AUTHORITATIVE | (wire.RECURSION_AVAILABLE if settings.recursors else 0)
            data = encode_reply(
                question, reply, settings, flags, limits, partial(self._warn_of_missing_addresses, name)
            )
            if question.type == wire.SRV and wire.count_answers(data) < len(reply.items) <= limits[0]:
                self._warn_of_missing_instances(name, reply, limits[1])
            return data

        def done(reply: Reply | PyconsulError) -> None:
            try:
                if isinstance(reply, PyconsulError):
                    # Rate limit errors come in large numbers, and would flood the log as warnings.
                    level = logging.DEBUG if isinstance(reply, RateLimitError) else logging.WARNING
                    self._logger.log(
                        level, "Cannot answer a DNS question", extra=pairs(name=question.name, error=reply)
                    )
                    answer(encoded(Reply(wire.SERVFAIL)))
                elif not reply.is_known and settings.recursors and question.flags & wire.RECURSION_DESIRED:
                    self._start(self._recurse(message, question, over_tcp, answer), question, send)
                elif settings.recursors and any(item.outside for item in reply.items):
                    work = self._resolve_external(reply, question.type, lambda whole: answer(encoded(whole)))
                    self._start(work, question, send)
                else:
                    data = encoded(reply)
                    if reply.is_of_node and version[1] is not None:
                        size = len(message) + len(data)
                        self.cache.put((question_bytes, over_tcp, size_max), version, data[2:], size)
                    answer(data)
            except Exception:
                self._fail(question, send)

        spelled = question.name[-len(domain) :] if domain else ""
        client = question.subnet.network if question.subnet is not None else client
        try:
            self._directory.ask(
                DnsRequest(question.name, question.type, spelled, settings, client=client, most=limits[0] + 1), done
            )
        except Exception:
            self._fail(question, send)

    def _warn_of_missing_instances(self, name: str, reply: Reply, size: int) -> None:
        """Warns, once per name, that an SRV response has no room for all instances of the service.

        A load balancer drops the missing instances.
        """
        subject = MISSING_INSTANCES, name
        is_due = self._throttle.would_allow(subject)
        if is_due and all(is_host_name(item.record.target) for item in reply.items) and self._throttle.allows(subject):
            self._logger.warning(MISSING_INSTANCES, extra=pairs(name=name, bytes=size))

    def _warn_of_missing_addresses(self, name: str) -> None:
        if self._throttle.allows((MISSING_ADDRESSES, name)):
            self._logger.warning(MISSING_ADDRESSES, extra=pairs(name=name))

    def _start(self, work: Coroutine[Any, Any, None], question: Question, send: Send) -> None:
        """Runs ``work``, which sends the answer. If it raises, the answer is SERVFAIL, and ``_tasks`` logs why."""

        def ended(task: asyncio.Task[None]) -> None:
            if not task.cancelled() and task.exception() is not None:
                send(wire.write_rcode(question, wire.SERVFAIL))

        self._tasks.start(work).add_done_callback(ended)

    def _fail(self, question: Question, send: Send) -> None:
        """Logs the exception that is being handled, and answers SERVFAIL."""
        self._logger.exception("a DNS question failed")
        send(wire.write_rcode(question, wire.SERVFAIL))

    async def _recurse(self, message: bytes, question: Question, over_tcp: bool, send: Send) -> None:
        answer = await self._recursors.ask(self.settings, message, over_tcp)
        send(answer or wire.write_rcode(question, wire.SERVFAIL | wire.RECURSION_AVAILABLE))

    async def _resolve_external(self, reply: Reply, kind: int, done: Callable[[Reply], None]) -> None:
        """Resolves the reply's targets outside the zone through the recursors, and calls ``done`` with the result.

        ``kind`` is the record type that the question asks for.
        """
        names = list(dict.fromkeys(item.outside for item in reply.items if item.outside))[:EXTERNAL_NAMES_MAX]
        family = wire.AAAA if kind == wire.AAAA else wire.A
        answers = await asyncio.gather(*(self._recursors.resolve(self.settings, name, family) for name in names))
        found = dict(zip(names, answers, strict=True))
        items: list[Item] = []
        for item in reply.items:
            records = found.get(item.outside, [])
            if reply.outside_ttl is not None:
                records = [msgspec.structs.replace(record, ttl=reply.outside_ttl) for record in records]
            if item.record.type == wire.CNAME:
                items += [item, *map(Item, records)]
            else:
                items.append(msgspec.structs.replace(item, addresses=item.addresses + records))
        done(msgspec.structs.replace(reply, items=items))
