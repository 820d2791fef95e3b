"""Applies the load meter and the request limits to DNS questions."""

from pyconsul.api.context import Api
from pyconsul.api.load_meter import DNS, UNKNOWN_ROUTE, RequestLabel
from pyconsul.api.request_limits import READ, RequestLimits
from pyconsul.dns import names, wire
from pyconsul.dns.backend import DnsBackend, DnsRequest, OnLookup
from pyconsul.dns.responder import Responder, Send
from pyconsul.dns.settings import DnsSettings
from pyconsul.errors import DecodeError, RateLimitError
from pyconsul.model.top import NODE, SERVICE

_KINDS = {names.NODE: NODE, names.SERVICE: SERVICE, names.CONNECT: SERVICE, names.INGRESS: SERVICE}
"""The kind of resource that each type of DNS lookup names. Prepared queries are left out, since an ID is a secret."""
_OPERATIONS = {f"DNS {names.NODE}": "Catalog.NodeServices", f"DNS {names.QUERY}": "PreparedQuery.Execute"}
_RCODE_MASK = 0x0F


def subject_of_question(name: str, record_type: int, settings: DnsSettings) -> tuple[str, str, bytes]:
    """Returns the route, the resource kind and the resource name under which the load meter counts a DNS question."""
    name = name.lower()
    domain = next((each for each in settings.domains if names.in_domain(name, each)), "")
    parsed = names.parse_name(name.removesuffix(f".{domain}"), record_type == wire.SRV) if domain else None
    if parsed is None:
        return "DNS other", "", b""
    return f"DNS {parsed.kind}", _KINDS.get(parsed.kind, ""), parsed.name.encode(errors="replace")


class MeteredResponder:
    """A ``DnsHandler`` that counts the load of each DNS question. NXDOMAIN does not count as an error."""

    def __init__(self, responder: Responder, api: Api) -> None:
        self.stop = responder.stop
        self._responder = responder
        self._api = api
        self._meter = api.meter
        api.meter.buffers["dns-cache"] = lambda: responder.cache.size

    def respond(self, message: bytes, over_tcp: bool, send: Send, client: str, size_max: int, /) -> None:
        if self._meter.is_on:
            self._respond_metered(message, over_tcp, send, client, size_max)
        else:
            self._responder.respond(message, over_tcp, send, client, size_max)

    def _respond_metered(self, message: bytes, over_tcp: bool, send: Send, client: str, size_max: int) -> None:
        meter, label = self._meter, RequestLabel(DNS, client, "", self._api.tokens.now.for_dns, *self._subject(message))

        def count(answer: bytes) -> None:
            meter.load_of(label).bytes_out += len(answer)
            if answer[3] & _RCODE_MASK not in (0, wire.NXDOMAIN):
                meter.count_error(label)
            send(answer)

        meter.count_request(label, len(message))
        meter.run(label, self._responder.respond, message, over_tcp, count, client, size_max)

    def _subject(self, message: bytes) -> tuple[str, str, bytes]:
        try:
            question = wire.read_question(message)
        except wire.RcodeError, DecodeError:
            return UNKNOWN_ROUTE, "", b""
        return subject_of_question(question.name, question.type, self._responder.settings)


class LimitedDnsBackend:
    """A ``DnsBackend`` whose lookups count against the server's rate limit for reads."""

    def __init__(self, backend: DnsBackend, limits: RequestLimits) -> None:
        self.version_of_nodes = backend.version_of_nodes
        self._backend = backend
        self._limits = limits

    def ask(self, request: DnsRequest, done: OnLookup) -> None:
        if self._limits.is_on:
            route, _, _ = subject_of_question(request.name, request.type, request.settings)
            try:
                self._limits.admit(READ, _OPERATIONS.get(route, "Health.ServiceNodes"))
            except RateLimitError as error:
                done(error)
                return
        self._backend.ask(request, done)
