"""Endpoints: what they declare, and the checks that every call passes before its handler runs.

A declared endpoint checks consistency mode, arguments, namespace, body, datacenter and ACLs, so handlers need not (HTTP
reference, "Order of processing"). How to add an endpoint: CONTRIBUTING.md.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Coroutine, Iterable
from functools import partial
from inspect import iscoroutinefunction
from typing import Any, Union, cast

from pyconsul.acl.rules import UNNAMED
from pyconsul.api.bodies import Body
from pyconsul.api.call import Call, Guard, Terms
from pyconsul.api.choosing import Choice
from pyconsul.api.context import Api
from pyconsul.api.errors import error_response
from pyconsul.api.guards import NameOf, guard_for
from pyconsul.api.params import read_options, refuse_tenants
from pyconsul.api.query import DEFAULT_OPTIONS, NO_QUERY, Query, ReadOptions
from pyconsul.api.reading import FAILED_READ_HEAD, Question, answer_read
from pyconsul.api.waiting import after, in_task
from pyconsul.codec.fields import Schema
from pyconsul.codec.filters import Filters
from pyconsul.codec.utf8 import to_text
from pyconsul.errors import CallerError, DecodeError
from pyconsul.net.http.request import Request
from pyconsul.net.http.response import Answer, Response, text_response
from pyconsul.server.backend import ReadMode

Handler = Callable[[Call], Answer]
SlowHandler = Callable[[Call], Coroutine[Any, Any, Answer]]
Asker = Callable[[Call], Question]
AnyHandler = Union[Handler, SlowHandler, Asker]  # noqa: UP007
Check = Callable[[Call], None]
"""Raises CallerError for an invalid query or a missing path argument. It may be skipped for a call that has an argument
and no ``Query.selectors``.
"""

BAD_FILTER = "Failed to create boolean expression evaluator: "

BYTES = "bytes"
"""A raw body."""

DIVIDED = ("key:", "session:", "node:", "service:", "query:")
"""Permissions on resources that Consul Enterprise keeps in namespaces and partitions."""

STREAM = "stream"
"""A streamed body of any length, read with ``Call.pieces``."""


def needs(missing: str, status: int = 400) -> Check:
    """A validator that rejects calls without a path argument."""

    def check(call: Call) -> None:
        if not call.argument:
            raise CallerError(missing, status)

    return check


class Endpoint(Terms):
    """One method of a path.

    - ``permission``: the ACL permissions that a call needs, such as ``key:read``, separated by spaces. Empty: none.
    - ``resource``: names the resource that ``permission`` applies to. ``guard``: custom authorization (guards.py).
    - ``parameters``: the query parameters, separated by spaces.
    - ``response_schema``: the schema of the JSON response, None if it has no body.
    - ``statuses``: further status codes that are not errors of the client.
    - ``text``: the response may be plain text.
    - ``filters``: the selectors that ``filter`` may use; None: the endpoint has no such parameter.
    - ``namespaced``: rejects a namespace or partition, which others ignore. The default for permissions in NAMESPACED.
    """

    PARAMETERS = ""
    """The parameters that all endpoints of the class take."""

    by_agent = False
    """Every agent handles it locally, client agents too."""

    passed_on = False
    """A client agent forwards the request to a server."""

    consistency = False
    """The read options are parsed: consistency mode, ``index`` and ``wait``."""

    measured_as = ("", "")
    """The method and the path, as labels of metrics."""

    judges_late = False
    """The token is resolved when the response is built, against the same state."""

    def __init__(
        self,
        handler: AnyHandler,
        summary: str,
        right: str,
        parameters: str = "",
        answers: Schema | None = None,
        body: Body | str | None = None,
        *,
        of: NameOf | None = None,
        guard: Guard | None = None,
        check: Check | None = None,
        divided: bool | None = None,
        filters: Filters | None = None,
        others: dict[int, str] | None = None,
        text: bool = False,
    ) -> None:
        self.answer = self._wrap_handler(handler)
        self.summary = summary
        self.right = right
        self.parameters = [*self.PARAMETERS.split(), *parameters.split(), *(["filter"] if filters else [])]
        self.guard = guard or guard_for(right, of, self.judges_late)
        self.shows_all = all(each.partition(":")[0] in UNNAMED for each in right.split())
        self.answers = answers
        self.body = body
        self.others = others or {}
        self.text = text
        self._check = check
        self._filters = filters
        self._divided = right.startswith(DIVIDED) if divided is None else divided
        self._reader = body if isinstance(body, Body) else None

    def _wrap_handler(self, handler: AnyHandler) -> Handler:
        if not iscoroutinefunction(handler):
            return cast(Handler, handler)
        begin = cast(SlowHandler, handler)

        def respond(call: Call) -> Answer:
            call.api.turns.end()  # the task starts in the next time slice
            return in_task(begin(call))

        return respond

    # The two entry points

    def serve(self, api: Api, request: Request, argument: bytes, query: Query) -> Answer:
        """Handles an HTTP request. May raise any exception that ``error_response`` accepts."""
        return self.enter(
            Call(
                api,
                self,
                argument,
                query,
                DEFAULT_OPTIONS,
                request.body,
                request.announced,
                request.headers,
                request.peer,
                request.stream,
            )
        )

    def ask(
        self,
        api: Api,
        argument: bytes = b"",
        options: ReadOptions = DEFAULT_OPTIONS,
        *,
        datacenter: str = "",
        filter: str = "",  # noqa: A002 - as everybody calls it
        near: str = "",
        token: str = "",
        body: bytes = b"",
        stream: AsyncIterator[bytes] | None = None,
        peer: str = "",
        more: Iterable[tuple[str, str]] = (),
    ) -> Answer:
        """Handles a call that does not come over HTTP. ``more``: further parameters. Never raises."""
        named = [pair for pair in (("dc", datacenter), ("filter", filter), ("near", near)) if pair[1]]
        pairs = [(name.encode(), value.encode("utf-8", "surrogateescape")) for name, value in (*named, *more)]
        query = NO_QUERY if not pairs and options is DEFAULT_OPTIONS else Query(pairs, options)
        try:
            return self.enter(
                Call(api, self, argument, query, options, body, len(body), peer=peer, stream=stream, secret=token)
            )
        except Exception as error:
            return error_response(error)

    def enter(self, call: Call) -> Answer:
        """Validates and authorizes a call, then runs the handler. May raise what ``error_response`` accepts."""
        query, headers = call.query, call.headers
        if (
            query.wanted
            or (self._check is not None and not call.argument)
            or self._reader is not None
            or b"cache-control" in headers
            or b"x-consul-namespace" in headers
            or b"x-consul-partition" in headers
        ):
            answer = self._validate_or_forward(call)
            if answer is not None:
                return answer
        elif query is not NO_QUERY and self.consistency:
            call.options = read_options(call)
        if call.api.resolver is None or self.guard is None:
            return self.answer(call)
        if self.judges_late:
            return self.answer(call) if call.api.learn is None else self._respond_once_fetched(call)
        return self._prepare_and_authorize(call)

    def _validate_or_forward(self, call: Call) -> Answer | None:
        """Rejects a malformed call, and forwards one for a remote datacenter. None: handle it here."""
        if self.consistency:
            call.options = read_options(call)
        if self._check is not None:
            self._check(call)
        if self._divided:
            refuse_tenants(call)
        if self._reader is not None:
            call.given = self._reader.read(call)
        datacenter = self.datacenter(call)
        if datacenter and datacenter != call.api.backend.datacenter:
            try:
                return call.api.pass_on(call, datacenter)
            except CallerError as error:
                return error_response(error, head=self.failed_head)
        if self._filters is not None and call.filter:
            try:
                call.choice = Choice(self._filters.compile(call.filter))
            except DecodeError as error:
                return self._rejection(call.api, CallerError(f"{BAD_FILTER}{error}", 500))
        return None

    def _prepare_and_authorize(self, call: Call) -> Answer:
        """Resolves the token against a state as fresh as the call, which a follower has to wait for."""
        ask = call.api.ahead_of_judging(call.token, self.mode(call))
        if ask is None:
            return self._authorize_and_respond(call)
        return after(ask, call.api.turns, lambda _: self._authorize_and_respond(call), self.failed_head)

    def _respond_once_fetched(self, call: Call) -> Answer:
        """Fetches the token first, so that it can be resolved at any later time without waiting."""
        mode = self.mode(call) if call.api.is_primary_unknown else None
        ask = call.api.ahead_of_judging(call.token, mode)
        return self.answer(call) if ask is None else after(ask, call.api.turns, lambda _: self.answer(call))

    def _authorize_and_respond(self, call: Call) -> Answer:
        try:
            self.admit(call)
        except CallerError as error:
            return self._rejection(call.api, error)
        return self.answer(call)

    def _rejection(self, api: Api, error: CallerError) -> Response:
        return error_response(error if self.by_agent else api.as_leader(error), head=self.failed_head)

    def mode(self, call: Call) -> ReadMode | None:
        """The consistency mode for resolving the token; None: the local state will do."""
        return call.options.mode

    def datacenter(self, call: Call) -> str:
        """The datacenter that the call names; empty for this one."""
        return call.datacenter or call.given.get("datacenter", "")


class OfPrimary(Endpoint):
    """An endpoint whose data the primary datacenter owns: secondary datacenters forward calls to it."""

    def owner(self, call: Call) -> str:
        """The datacenter that the call must be forwarded to; empty if ``dc`` decides as usual."""
        return call.api.primary

    def datacenter(self, call: Call) -> str:
        return self.owner(call) or super().datacenter(call)

    def enter(self, call: Call) -> Answer:
        api = call.api
        if api.is_primary_unknown:
            ask = partial(api.consensus.read_then, ReadMode.DEFAULT)
            return after(ask, api.turns, lambda _: self._dispatch_at_owner(call), self.failed_head)
        return self._dispatch_at_owner(call)

    def _dispatch_at_owner(self, call: Call) -> Answer:
        if call.api.primary:
            answer = self._validate_or_forward(call)
            if answer is not None:
                return answer
        return super().enter(call)


class Everywhere(Endpoint):
    """An endpoint whose response does not depend on the datacenter. It works without a leader."""

    def datacenter(self, call: Call) -> str:
        return ""

    def mode(self, call: Call) -> ReadMode | None:
        return None


class Local(Everywhere):
    """An endpoint that every agent handles locally. Datacenter, consistency mode and namespace are ignored."""

    by_agent = True


class Write(Endpoint):
    """Changes the state of the cluster."""

    PARAMETERS = "dc"


class PrimaryWrite(OfPrimary, Write):
    """Changes data that the primary datacenter owns."""


class KeyWrite(Write):
    """A write that also validates the read options, as Consul does."""

    consistency = True

    def mode(self, call: Call) -> ReadMode | None:
        return ReadMode.DEFAULT


class Read(Endpoint):
    """Reads the state of the cluster, with a consistency mode."""

    PARAMETERS = "dc stale consistent max_stale"
    consistency = True


class OwnRead(Read):
    """Always reads the local datacenter; ``dc`` is ignored."""

    def datacenter(self, call: Call) -> str:
        return ""


class PageRead(Read):
    """A read for the web UI."""

    failed_head = FAILED_READ_HEAD


class BlockingRead(Read):
    """A read that supports blocking queries. Its handler returns a ``StateQuery`` instead of a response."""

    PARAMETERS = f"{Read.PARAMETERS} index wait"
    failed_head = FAILED_READ_HEAD
    judges_late = True

    def _wrap_handler(self, handler: AnyHandler) -> Handler:
        make_query = cast(Asker, handler)
        return lambda call: answer_read(call, make_query(call))


class Route:
    """A path with its methods, in the order of the ``Allow`` header.

    In ``/v1/kv/{key}``, everything after the last slash is the argument ``key``; it may be empty. ``ending`` is a fixed
    suffix after the argument.
    """

    __slots__ = ("allow", "argument", "ending", "endpoints", "path")

    def __init__(self, path: str, **endpoints: Endpoint) -> None:
        beginning, _, rest = path.partition("{")
        self.argument, _, ending = rest.partition("}")
        self.path = beginning.encode()
        self.ending = ending.encode()
        self.endpoints = {method.encode(): endpoint for method, endpoint in endpoints.items()}
        self.allow = b",".join([b"OPTIONS", *self.endpoints])
        for method, endpoint in endpoints.items():
            endpoint.measured_as = (method, beginning[1:].replace("/", "_"))

    @property
    def template(self) -> str:
        """The path as declared, for example ``/v1/kv/{key}``."""
        return self.path.decode() + (f"{{{self.argument}}}" if self.argument else "") + self.ending.decode()

    def without_endpoint(self, method: bytes) -> Response:
        """The response to OPTIONS, and to methods that the path does not have."""
        allow = b"Allow: %b\r\n" % self.allow
        if method == b"OPTIONS":
            return Response(200, b"", allow)
        return text_response(405, f"method {to_text(method)} not allowed", allow)
