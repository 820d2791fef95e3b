"""Defines the classes with which endpoints are declared, and the checks that every call passes before its handler runs.

A declared endpoint checks consistency mode, arguments, namespace, body, datacenter and ACLs, so handlers need not.
The first error decides the response, in this order: an invalid parameter of reads (400; a transaction checks its body
first), a missing key, name or ID at the end of the path (400), a namespace or partition (400), an invalid JSON body
(400), and an unknown datacenter (500). app.py lists the checks that come before these. CONTRIBUTING.md explains how to
add an endpoint.
"""

from collections.abc import AsyncIterator, Callable, Coroutine, Iterable
from functools import partial
from inspect import iscoroutinefunction
from typing import Any, Union, cast

from pyconsul.acl.rules import UNNAMED
from pyconsul.api.blocking import BeforeHandler, respond_after, respond_in_task
from pyconsul.api.bodies import Body
from pyconsul.api.body_format import JSON, BodyFormat
from pyconsul.api.call import AccessRules, Call, Guard
from pyconsul.api.caller import Caller
from pyconsul.api.declaration import Declaration
from pyconsul.api.errors import error_response
from pyconsul.api.forwarding import ALWAYS_SERVED, ORDINARY, Forwarding
from pyconsul.api.guards import ResourceName, guard_for
from pyconsul.api.optimistic import OptimisticAnswer
from pyconsul.api.params import VALIDATED_HEADERS, read_options, reject_tenancy
from pyconsul.api.query import DEFAULT_OPTIONS, NO_QUERY, Query, ReadOptions
from pyconsul.api.record_filter import RecordFilter
from pyconsul.api.request_limits import EXEMPT, READ, WRITE
from pyconsul.api.state_query import FAILED_READ, StateQuery, run_query
from pyconsul.codec.fields import Schema
from pyconsul.codec.filters import Filters
from pyconsul.codec.utf8 import to_text
from pyconsul.errors import CallerError, DecodeError
from pyconsul.model.top import KEY, NODE, SERVICE
from pyconsul.net.http.request import Request
from pyconsul.net.http.response import Answer, Response, text_response
from pyconsul.net.http.response_info import NO_INFO
from pyconsul.server.backend import ReadMode
from pyconsul.system.invariant import invariant

Handler = Callable[[Call], Answer]
AsyncHandler = Callable[[Call], Coroutine[Any, Any, Answer]]
QueryHandler = Callable[[Call], StateQuery]
AnyHandler = Union[Handler, AsyncHandler, QueryHandler]  # noqa: UP007
Validator = Callable[[Call], None]
"""A function that raises CallerError if a call has an invalid query parameter or lacks its path argument.

It may be skipped for a call that has a path argument and no ``Query.selectors``.
"""

BAD_FILTER = "Failed to create boolean expression evaluator: "

BYTES = "bytes"
"""The value of ``Endpoint.body`` for a request body that the handler gets as raw bytes."""

NAMESPACED = ("key:", "session:", "node:", "service:", "query:")
"""Permissions on resources that Consul Enterprise keeps in namespaces and partitions."""

DISCOVERY = ("node:", "service:", "query:", "intention:")

ARGUMENT_KINDS = {"key": KEY, "service": SERVICE, "gateway": SERVICE, "node": NODE}

STREAM = "stream"
"""The value of ``Endpoint.body`` for a streamed request body of any length, which is read with ``Call.pieces``."""


def require_argument(missing: str, status: int = 400) -> Validator:
    """Returns a validator that rejects a call without a path argument, with the error message ``missing``."""

    def check(call: Call) -> None:
        if not call.argument:
            raise CallerError(missing, status)

    return check


class Endpoint(AccessRules):
    """The handler for one HTTP method of a path, with the validation and authorization that precede it.

    - ``parameters``: the query parameters, separated by spaces.
    - ``body``: the request body's ``Body``, or BYTES or STREAM.
    - ``resource``: names the resource that ``permission`` applies to. ``guard``: custom authorization (guards.py).
    - ``check``: validates the parameters and the path argument.
    - ``filters``: the selectors that ``filter`` may use; None if the endpoint has no such parameter.
    - ``namespaced``: whether to reject a call that names a namespace or partition, instead of ignoring that. It
      defaults to true for the permissions in NAMESPACED.

    All other arguments are fields of the ``Declaration``, which the endpoint keeps in ``declared``. The class
    attributes in capitals are what a subclass declares for all its endpoints.
    """

    PARAMETERS = ""
    FORWARDING = ORDINARY
    ERROR_INFO = NO_INFO

    agent_local = False
    """Whether every agent, even a client agent, handles the request itself."""

    forwarded_to_server = False
    """Whether this is a client agent's endpoint that forwards its requests to a server."""

    from_cache: Callable[[Any, Call, Callable[[], Answer]], Answer] | None = None
    """The function, if any, that serves a call from a client agent's cache even without ``?cached``.

    It gets the ``AgentCache``, the call, and a function that forwards the request to a server instead.
    """

    consistency = False
    """Whether the endpoint parses the read options: the consistency mode, ``index`` and ``wait``."""

    metric_labels = ("", "")
    """The method and the path, as labels of metrics."""

    request_limit = READ
    """Which rate of ``limits.request_limits`` applies. ``Route`` sets it."""

    authorizes_late = False
    """Whether the token is resolved only when the response is built, so that both use the same state."""

    def __init__(
        self,
        handler: AnyHandler,
        summary: str,
        permission: str,
        parameters: str = "",
        response_schema: Schema | None = None,
        body: Body | str | None = None,
        *,
        resource: ResourceName | None = None,
        guard: Guard | None = None,
        check: Validator | None = None,
        namespaced: bool | None = None,
        filters: Filters | None = None,
        forwarding: Forwarding | None = None,
        **declared: Any,
    ) -> None:
        self.declared = Declaration(
            summary=summary,
            permission=permission,
            guard=guard or guard_for(permission, resource, self.authorizes_late),
            skips_acl_filter=all(each.partition(":")[0] in UNNAMED for each in permission.split()),
            parameters=(*self.PARAMETERS.split(), *parameters.split(), *(["filter"] if filters else [])),
            forwarding=forwarding or self.FORWARDING,
            error_info=self.ERROR_INFO,
            streams_body=body is STREAM,
            response_schema=response_schema,
            **declared,
        )
        if self.declared.forwarding.optimistic:
            invariant(not iscoroutinefunction(handler), "an optimistic handler must make its checks before it returns")
        self.respond = self._wrap_handler(handler)
        self.bounds_staleness = permission.startswith(DISCOVERY)
        self.body = body
        self._check = check
        self._filters = filters
        self._namespaced = permission.startswith(NAMESPACED) if namespaced is None else namespaced
        self._reader = body if isinstance(body, Body) else None

    @property
    def is_abortable(self) -> bool:
        """The declared value, under the name by which ``Request`` looks for it."""
        return self.declared.is_abortable

    def _wrap_handler(self, handler: AnyHandler) -> Handler:
        if not iscoroutinefunction(handler):
            return cast(Handler, handler)
        begin = cast(AsyncHandler, handler)
        return lambda call: respond_in_task(call, begin(call))

    # The two entry points

    def serve(self, caller: Caller, request: Request, argument: bytes, query: Query) -> Answer:
        """Handles an HTTP request. May raise any exception that ``error_response`` accepts."""
        return self.dispatch(
            Call(
                caller.api,
                caller,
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

    def invoke(
        self,
        caller: Caller,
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
        body_format: BodyFormat = JSON,
    ) -> Answer:
        """Handles a call that does not come over HTTP, such as an RPC call. Never raises.

        ``more`` holds further query parameters.
        """
        named = [pair for pair in (("dc", datacenter), ("filter", filter), ("near", near)) if pair[1]]
        pairs = [(name.encode(), value.encode("utf-8", "surrogateescape")) for name, value in (*named, *more)]
        query = NO_QUERY if not pairs and options is DEFAULT_OPTIONS else Query(pairs, options)
        call = Call(caller.api, caller, self, argument, query, options, body, len(body), peer=peer, stream=stream)
        call.secret, call.body_format = token, body_format
        try:
            return self.dispatch(call)
        except Exception as error:
            return error_response(error)

    def dispatch(self, call: Call) -> Answer:
        """Validates and authorizes a call, then runs the handler.

        May raise any exception that ``error_response`` accepts.
        """
        query = call.query
        # Most calls have nothing to validate but their read options, and skipping the rest saves much of their time.
        has_input = query.selectors or self._reader is not None or not VALIDATED_HEADERS.isdisjoint(call.headers)
        if has_input or (self._check is not None and not call.argument):
            answer = self._validate_or_forward(call)
            if answer is not None:
                return answer
        elif query is not NO_QUERY and self.consistency:
            call.options = read_options(call)
        if call.api.request_limits.is_on:
            self.admit(call, self.request_limit)
        if call.api.resolver is None or self.declared.guard is None:
            return self.respond(call)
        if self.authorizes_late:
            return self.respond(call) if call.api.resolver.prefetch is None else self._respond_once_fetched(call)
        return self._prepare_and_authorize(call)

    def admit(self, call: Call, limit: str) -> None:
        """Counts the call against the read or write rate ``limit``. Raises CallerError if that limit refuses it."""
        limits = call.api.request_limits
        try:
            limits.admit(limit, partial(call.api.operation_of, call))
        except CallerError as error:
            call.caller.from_server(error)
            raise

    def _validate_or_forward(self, call: Call) -> Answer | None:
        """Parses and validates a call, and forwards it if it is meant for a remote datacenter.

        Returns None if the call is to be handled here. A malformed call raises CallerError or gets an error response.
        """
        if self.consistency:
            call.options = read_options(call)
        if self._check is not None:
            self._check(call)
        if self._namespaced:
            reject_tenancy(call)
        if self._reader is not None:
            call.fields = self._reader.read(call)
        datacenter = self.datacenter(call)
        if datacenter and datacenter != call.api.backend.datacenter:
            self.admit(call, self.request_limit)
            try:
                return call.api.forward(call, datacenter)
            except CallerError as error:
                return error_response(call.caller.from_server(error), info=self.declared.error_info)
        if self._filters is not None and call.filter:
            try:
                call.record_filter = RecordFilter(self._filters.compile(call.filter))
            except DecodeError as error:
                return self._rejection(call, CallerError(f"{BAD_FILTER}{error}", 500))
        return None

    def _prepare_and_authorize(self, call: Call) -> Answer:
        """Authorizes the call and runs the handler, once the state is fresh enough to resolve the call's token.

        A follower has to wait for that, unless the write is optimistic, so that the leader checks it again.
        """
        mode = self.mode(call)
        prepare = call.caller.prepare_token_resolution(call.token, mode)
        if prepare is None:
            return self._authorize_and_respond(call)
        once_prepared = partial(
            respond_after, prepare, call.caller.time_slices, lambda _: self._authorize_and_respond(call),
            self.declared.error_info, BeforeHandler,
        )  # fmt: skip
        if mode is ReadMode.DEFAULT and self.is_optimistic(call) and not call.api.is_primary_unknown:
            return OptimisticAnswer(call, self.respond, once_prepared)
        return once_prepared()

    def is_optimistic(self, call: Call) -> bool:
        return self.declared.forwarding.optimistic

    def _respond_once_fetched(self, call: Call) -> Answer:
        """Fetches the ACL token if necessary and then runs the handler, which can thus resolve it without waiting."""
        mode = self.mode(call) if call.api.is_primary_unknown else None
        prepare = call.caller.prepare_token_resolution(call.token, mode)
        return (
            self.respond(call)
            if prepare is None
            else respond_after(prepare, call.caller.time_slices, lambda _: self.respond(call))
        )

    def _authorize_and_respond(self, call: Call) -> Answer:
        try:
            self.authorize(call)
        except CallerError as error:
            return self._rejection(call, error)
        return self.respond(call)

    def _rejection(self, call: Call, error: CallerError) -> Response:
        return error_response(
            error if self.agent_local else call.caller.from_leader(error), info=self.declared.error_info
        )

    def mode(self, call: Call) -> ReadMode | None:
        """Returns the consistency mode for resolving the call's token, or None if the local state is sufficient."""
        return call.options.mode

    def datacenter(self, call: Call) -> str:
        """Returns the datacenter that the call names in its query string or body, or "" if it names none."""
        return call.datacenter or call.fields.get("datacenter", "")


class PrimaryEndpoint(Endpoint):
    """An endpoint whose data the primary datacenter owns: secondary datacenters forward calls to it."""

    def owner(self, call: Call) -> str:
        """Returns the datacenter that the call must be forwarded to, or "" if ``?dc`` decides as usual."""
        return call.api.primary

    def datacenter(self, call: Call) -> str:
        return self.owner(call) or super().datacenter(call)

    def dispatch(self, call: Call) -> Answer:
        if call.api.is_primary_unknown:
            prepare = partial(call.caller.read_then, ReadMode.DEFAULT)
            return respond_after(
                prepare, call.caller.time_slices, lambda _: self._dispatch_at_owner(call), self.declared.error_info
            )
        return self._dispatch_at_owner(call)

    def _dispatch_at_owner(self, call: Call) -> Answer:
        if call.api.primary:
            answer = self._validate_or_forward(call)
            if answer is not None:
                return answer
        return super().dispatch(call)


class GlobalEndpoint(Endpoint):
    """An endpoint whose response does not depend on the datacenter. It works without a leader."""

    FORWARDING = Forwarding(needs_leader=False)

    def datacenter(self, call: Call) -> str:
        return ""

    def mode(self, call: Call) -> ReadMode | None:
        return None


class AgentEndpoint(GlobalEndpoint):
    """An endpoint that every agent handles locally. Datacenter, consistency mode and namespace are ignored."""

    agent_local = True
    FORWARDING = ALWAYS_SERVED


class Write(Endpoint):
    """An endpoint that changes the state of the cluster."""

    PARAMETERS = "dc"


class PrimaryWrite(PrimaryEndpoint, Write):
    """An endpoint that changes data that the primary datacenter owns."""


class KeyWrite(Write):
    """A write endpoint that also validates read options such as ``?stale`` and ``?wait``, as Consul does."""

    consistency = True

    def mode(self, call: Call) -> ReadMode | None:
        return ReadMode.DEFAULT


class Read(Endpoint):
    """An endpoint that reads the state of the cluster, with a consistency mode."""

    PARAMETERS = "dc stale consistent max_stale"
    consistency = True


class LocalDatacenterRead(Read):
    """A read endpoint that ignores ``?dc``, and always reads the local datacenter."""

    def datacenter(self, call: Call) -> str:
        return ""


class UiRead(Read):
    """A non-blocking read endpoint for the web UI."""

    ERROR_INFO = FAILED_READ


class BlockingRead(Read):
    """An endpoint that supports blocking queries. Its handler returns a ``StateQuery`` instead of a response."""

    PARAMETERS = f"{Read.PARAMETERS} index wait"
    ERROR_INFO = FAILED_READ
    authorizes_late = True

    def _wrap_handler(self, handler: AnyHandler) -> Handler:
        make_query = cast(QueryHandler, handler)
        return lambda call: run_query(call, make_query(call))


class Route:
    """A URL path with the endpoint for each of its HTTP methods, in the order of the ``Allow`` header.

    In ``/v1/kv/{key}``, everything after the last slash is the argument ``key``; it may be empty. ``ending`` is a fixed
    suffix after the argument.
    """

    __slots__ = ("agent_local", "allow", "argument", "ending", "endpoints", "path")

    def __init__(self, path: str, **endpoints: Endpoint) -> None:
        beginning, _, rest = path.partition("{")
        self.argument, _, ending = rest.partition("}")
        self.path = beginning.encode()
        self.ending = ending.encode()
        self.endpoints = {method.encode(): endpoint for method, endpoint in endpoints.items()}
        self.agent_local = any(endpoint.agent_local for endpoint in endpoints.values())
        self.allow = b",".join([b"OPTIONS", *self.endpoints])
        for method, endpoint in endpoints.items():
            endpoint.metric_labels = (method, beginning[1:].replace("/", "_"))
            endpoint.route, endpoint.argument_kind = f"{method} {path}", ARGUMENT_KINDS.get(self.argument, "")
            if endpoint.declared.forwarding.exempt_from_limits:
                endpoint.request_limit = EXEMPT
            elif isinstance(endpoint, Write) or method in ("PUT", "DELETE"):
                endpoint.request_limit = WRITE

    @property
    def template(self) -> str:
        """The path as declared, for example ``/v1/kv/{key}``."""
        return self.path.decode() + (f"{{{self.argument}}}" if self.argument else "") + self.ending.decode()

    def without_endpoint(self, method: bytes) -> Response:
        """Returns the response to OPTIONS, or a 405 for any other method that has no endpoint on this path."""
        allow = b"Allow: %b\r\n" % self.allow
        if method == b"OPTIONS":
            return Response(200, b"", allow)
        return text_response(405, f"method {to_text(method)} not allowed", allow)
