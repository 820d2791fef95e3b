"""Serves ``/v1/query…``, which manages and executes prepared queries. See docs/reference/http/prepared-queries.md."""

import math
import weakref
from collections.abc import Coroutine, Hashable
from typing import Any

import msgspec

from pyconsul.acl.authorizer import MANAGE_ALL
from pyconsul.acl.resolver import ResolvedToken
from pyconsul.api.acl_filter import AclFilter, FilteredStore, redact_token
from pyconsul.api.blocking import Wake, WatchHandle
from pyconsul.api.bodies import Body
from pyconsul.api.body_format import JSON
from pyconsul.api.cache.cached import FILLS_CACHE, CachedResponse, parse_cache_control
from pyconsul.api.call import UNCHECKED, Call
from pyconsul.api.catalog.as_json import serialize_check, serialize_node
from pyconsul.api.catalog.encoded_lists import RecordList
from pyconsul.api.catalog.selectors import HEALTH_FILTERS
from pyconsul.api.chunked_json import (
    Chunks,
    chunked_object_response,
    chunked_response,
    encode_readable,
    encode_rows,
)
from pyconsul.api.endpoint import BlockingRead, Endpoint, Read, Route, Write
from pyconsul.api.errors import RAFT_PREFIX, error_response
from pyconsul.api.guards import by_handler, filtered
from pyconsul.api.keys.txn import serialize_stored_service
from pyconsul.api.params import agent_cache_key, set_cached_mode
from pyconsul.api.schemas import ANY_OBJECT, TEXT, list_of, ref
from pyconsul.api.state_query import read_info, run_query
from pyconsul.codec import json
from pyconsul.codec.duration import parse_duration
from pyconsul.codec.fields import Reader
from pyconsul.codec.go_numbers import parse_bool, parse_int
from pyconsul.codec.ip import parse_ip
from pyconsul.codec.utf8 import to_text
from pyconsul.codec.uuid import is_uuid
from pyconsul.errors import CallerError, DecodeError, NotFoundError, PermissionDeniedError, PyconsulError
from pyconsul.model.addresses import translated
from pyconsul.model.catalog import Health
from pyconsul.model.prepared_query import HIDDEN, PREPARED_QUERY, PreparedQuery, ServiceQuery
from pyconsul.net.http.response import Answer, Response, json_bytes, json_response, text_response
from pyconsul.net.http.response_info import ResponseInfo, with_cache_status
from pyconsul.server.backend import LookupResult, ReadMeta, resolve_token
from pyconsul.state.derived import DerivedList
from pyconsul.state.fsm.commands import PreparedQueryDelete, PreparedQuerySet
from pyconsul.state.metadata import meta_filter_error
from pyconsul.state.prepared_queries import PREPARED_QUERIES
from pyconsul.state.query_execution import QuerySource, candidates, matching_instances, order_of_instances, selection_of
from pyconsul.state.query_templates import render_template
from pyconsul.state.store import Store
from pyconsul.system.clock import random_uuid
from pyconsul.system.time_slices import in_steps
from pyconsul.telemetry.names import PREPARED_QUERY_EXECUTE, PREPARED_QUERY_EXPLAIN

NOT_FOUND = "Query not found"
NO_UUID = "failed prepared query lookup: index error: UUID must be 36 characters"

# Writes


def query_of(given: dict[str, Any]) -> PreparedQuery:
    """Builds a prepared query from the parsed fields of a request body."""
    return msgspec.convert(given, PreparedQuery)


async def create(call: Call) -> Response:
    query = query_of(call.fields)
    try:
        _may_write(call.access, query)
        if query.id:
            raise CallerError("ID must be empty when creating a new prepared query", 500)
        _check(query)
        query = msgspec.structs.replace(query, id=random_uuid())
        await call.write(PreparedQuerySet(query, is_new=True))
    except PyconsulError as error:
        return error_response(call.caller.from_leader(error), RAFT_PREFIX)
    return json_response({"ID": query.id})


async def update(call: Call) -> Response:
    query = msgspec.structs.replace(query_of(call.fields), id=call.argument_text.lower())
    try:
        _may_write(call.access, query)
        _may_change(call)
        _check(query)
        if not await call.write(PreparedQuerySet(query, is_new=False)):
            raise _missing(call)
    except PyconsulError as error:
        return error_response(call.caller.from_leader(error), RAFT_PREFIX)
    return Response(200)


async def delete(call: Call) -> Response:
    try:
        _may_change(call)
        if not await call.write(PreparedQueryDelete(call.argument_text)):
            raise _missing(call)
    except PyconsulError as error:
        return error_response(call.caller.from_leader(error), RAFT_PREFIX)
    return Response(200)


def _may_write(access: ResolvedToken, query: PreparedQuery) -> None:
    if query.resource is not None:
        access.require("query:write", query.resource)


def _may_change(call: Call) -> None:
    """Checks that the token may change the existing prepared query whose ID is in the URL path.

    Raises CallerError if it may not, or if the ID is not a UUID.
    """
    if not is_uuid(call.argument_text):
        raise CallerError(f"Prepared Query lookup failed: {NO_UUID}", 500)
    old = call.api.consensus.store.prepared_queries.get(call.argument_text)
    if call.access is not UNCHECKED:
        if old is None:
            raise _missing(call)
        _may_write(call.access, old)


def _missing(call: Call) -> CallerError:
    return CallerError(f"Cannot modify non-existent prepared query: '{call.argument_text}'", 500)


def _check(query: PreparedQuery) -> None:
    """Validates a prepared query as far as possible without the state store. Raises CallerError (500) if invalid."""
    why = _validation_error(query)
    if why:
        raise CallerError(f"Invalid prepared query: {why}", 500)
    if query.is_template:
        try:
            render_template(query, "")
        except DecodeError as error:
            raise CallerError(f"{RAFT_PREFIX}failed compiling template: {error}", 500) from error


def _validation_error(query: PreparedQuery) -> str | None:
    service, failover, ttl = query.service, query.service.failover, query.dns.ttl
    if query.resource is None and not query.session:
        return "Must be bound to a session"
    if query.token == HIDDEN:
        return f"Bad Token '{HIDDEN}', it looks like a query definition with a redacted token was submitted"
    if not service.service:
        return "Must provide a Service name to query"
    if failover.targets and (failover.nearest_n or failover.datacenters):
        return "Targets cannot be populated with NearestN or Datacenters"
    if failover.nearest_n < 0:
        return f"Bad NearestN '{failover.nearest_n}', must be >= 0"
    why = meta_filter_error(service.node_meta or {})
    if why or not ttl:
        return why
    try:
        ttl_ns = parse_duration(ttl)
    except DecodeError as error:
        return f"Bad DNS TTL '{ttl}': {error}"
    return f"DNS TTL '{ttl_ns}', must be >=0" if ttl_ns < 0 else None


# Reads


class ListQuery:
    """A read of all prepared queries, filtered by ACLs."""

    def __init__(self, call: Call) -> None:
        self._api = call.api
        self._call = call
        self._consistency = call.options.mode

    def index(self, store: Store) -> int:
        return self._api.consensus.store.prepared_queries.index

    def watch(self, store: Store, wake: Wake) -> WatchHandle:
        return store.watches.table(PREPARED_QUERIES, wake)

    def respond(self, store: Store, meta: ReadMeta) -> Response | Coroutine[Any, Any, Response]:
        return chunked_response(self._chunks(store), self._info(store, meta))

    def _info(self, store: Store, meta: ReadMeta) -> ResponseInfo:
        return read_info(self.index(store), meta, self._consistency)

    def _chunks(self, store: Store) -> Chunks:
        return encode_readable(store, lambda store: store.prepared_queries.list(), lambda query: query)

    def _readable(self, query: PreparedQuery | None) -> PreparedQuery:
        """Returns the prepared query as the caller may see it: without ``acl:write``, its stored token is redacted.

        Raises CallerError if the query is None, or if the caller may not read it.
        """
        if query is None:
            raise NotFoundError(NOT_FOUND, 404)
        access = self._call.access
        if access.allows("acl:write"):
            return query
        if query.resource is not None and not access.allows("query:read", query.resource):
            raise PermissionDeniedError
        return redact_token(query)


class GetQuery(ListQuery):
    """A read of one prepared query by its ID."""

    def respond(self, store: Store, meta: ReadMeta) -> Response | Coroutine[Any, Any, Response]:
        try:
            return super().respond(store, meta)
        except NotFoundError as error:  # A 404 needs the real index too, because watchers block on it.
            response = self._call.failed(error)
            response.info = msgspec.structs.replace(response.info, index=self.index(store))
            return response

    def _chunks(self, store: Store) -> Chunks:
        query_id = self._call.argument_text
        if not is_uuid(query_id):
            raise CallerError(NO_UUID, 500)
        return iter([json.encode([self._readable(self._api.consensus.store.prepared_queries.get(query_id))])])


class ExplainQuery(ListQuery):
    """A read that shows a prepared query as it would be executed, with its template rendered. It never blocks."""

    TIME = PREPARED_QUERY_EXPLAIN

    def __init__(self, call: Call) -> None:
        """Parses the ``limit`` parameter. Raises CallerError if it is invalid."""
        super().__init__(call)
        self._limit = parse_limit(call.query.get("limit"))

    def index(self, store: Store) -> int:
        return 1

    def respond(self, store: Store, meta: ReadMeta) -> Response | Coroutine[Any, Any, Response]:
        return self._measured(store, meta)

    async def _measured(self, store: Store, meta: ReadMeta) -> Response:
        now = self._api.clock.monotonic
        began = now()
        response = await self._response(store, meta)
        self._api.metrics.sample(self.TIME).add((now() - began) * 1000)
        return response

    async def _response(self, store: Store, meta: ReadMeta) -> Response:
        body = {"Query": self._readable(self._resolved()), **self._query_meta(meta, filtered_by_acls=False)}
        return json_response(body, info=self._info(store, meta))

    def _resolved(self) -> PreparedQuery | None:
        try:
            return self._api.consensus.store.prepared_queries.resolve(self._call.argument_text)
        except DecodeError as error:
            raise CallerError(str(error), 500) from error

    def _query_meta(self, meta: ReadMeta, *, filtered_by_acls: bool) -> dict[str, Any]:
        """Returns the query metadata, which Consul puts in the body as well as in the headers."""
        return {
            "Index": 1,
            "LastContact": meta.last_contact_ms,
            "KnownLeader": meta.known_leader,
            "ConsistencyLevel": self._consistency.value,
            "NotModified": False,
            "Backend": 0,
            "ResultsFilteredByACLs": filtered_by_acls,
        }


def _permissions_everywhere(access: ResolvedToken) -> Hashable:
    """Returns a cache key that tokens share only if they have the same permissions in failover datacenters too.

    The authorizer of a management token, or of a token that is not stored here, stands for this datacenter only.
    """
    if access.index is None or access.authorizer is MANAGE_ALL:
        return access.accessor_id
    return weakref.ref(access.authorizer), access.local


class ExecuteQuery(ExplainQuery):
    """A read that executes a prepared query, and responds with the service instances found."""

    TIME = PREPARED_QUERY_EXECUTE
    _may_fail_over = True

    def __init__(self, call: Call) -> None:
        """Parses the ``limit`` and ``connect`` parameters. Raises CallerError if either is invalid."""
        super().__init__(call)
        self._connect = parse_connect(call.query.get("connect"))

    async def _response(self, store: Store, meta: ReadMeta) -> Response:
        call, kept, info = self._call, self._api.response_cache, self._info(store, meta)
        query, access = self._resolved(), call.access
        if query is None:
            raise NotFoundError(NOT_FOUND, 404)
        if query.token and self._api.resolver is not None:
            access = await resolve_token(self._api.resolver, query.token)
        if not call.query.cached or not call.caller.settings.use_cache:
            return (await self._execute(query, access, meta, info))[0]
        key = agent_cache_key(call), _permissions_everywhere(call.access)
        version = self._api.consensus.store.epoch, weakref.ref(call.access.authorizer), weakref.ref(access.authorizer)
        control, now = parse_cache_control(call.header(b"cache-control")), self._api.clock.monotonic()
        old = kept.find(key, version) or CachedResponse(b"", -math.inf, False)
        age = now - old.created_at
        hit = json_bytes(old.body, info=with_cache_status(info, age if old.body else 0))
        may_be_old = old.is_remote and age < max(control.max_age, control.stale_if_error)
        # A result from a remote datacenter expires after the token TTL, because only a new request reveals whether the
        # token's permissions there have changed. A result for a token that the primary datacenter resolves expires then
        # too: programs in secondary datacenters may rely on that.
        expires = old.is_remote or None in (call.access.index, access.index)
        is_due = expires and self._api.resolver is not None and age >= self._api.config.acl.token_ttl_seconds
        if age < control.max_age and not is_due:
            return hit
        if old.tried_at is not None and may_be_old and not (control.is_patient or is_due):
            if now - old.tried_at < control.max_age:  # Only one read in that time waits for datacenters that hang.
                return hit
            old.tried_at = now
        response, remote = await self._execute(query, access, meta, with_cache_status(info, None))
        if remote is not None and not remote.datacenter:  # No failover datacenter has replied.
            old.tried_at = self._api.clock.monotonic()
            return hit if may_be_old else response
        kept.put(key, version, response.body, remote is not None)
        return response

    async def _execute(
        self, query: PreparedQuery, access: ResolvedToken, meta: ReadMeta, info: ResponseInfo
    ) -> tuple[Response, LookupResult | None]:
        """Executes the prepared query with the permissions of ``access``.

        Returns the response, and the result of the failover to other datacenters, or None if there was no failover.
        """
        api, call, store = self._api, self._call, self._api.consensus.store
        acl_filter = AclFilter(access)
        visible = store if acl_filter.allows_all else FilteredStore(store, acl_filter)
        near = call.query.get("near") or query.service.near
        asker = QuerySource(call.caller.node, client_address(call))
        wanted = msgspec.structs.replace(query.service, near=near, connect=self._connect or query.service.connect)
        instances = RecordList(
            api,
            visible,
            rows=lambda store: candidates(store.catalog, wanted),
            rows_on=None if wanted.connect else lambda store, node: candidates(store.catalog, wanted, node),
            find=lambda store, part: call.apply_filter(matching_instances(store.catalog, wanted, part)),
            serialize=_serialize,
            body_format=JSON,
        )
        found = await self._matching(wanted, instances)
        limit = self._limit if self._limit > 0 else None
        order = order_of_instances(visible.catalog, wanted, asker, api.random.random, found.groups)
        chunks = instances.chunks(found, order[:limit])
        datacenter, failovers, remote = api.backend.datacenter, 0, None
        if not order and self._may_fail_over:
            failover_query = msgspec.structs.replace(query, service=wanted)
            remote = await api.server.remote_datacenters.fail_over(failover_query, call.effective_token, self._limit)
            if remote is not None:
                datacenter, failovers, wan = remote.datacenter, remote.tried, call.caller.settings.translate_wan_addrs
                others = [translated(each) if wan else each async for each in in_steps(remote.instances)]
                chunks = encode_rows(others[:limit], _serialize)
        result = {
            "Service": query.service.service,
            "Nodes": [],
            "DNS": query.dns,
            "Datacenter": datacenter,
            "PeerName": "",
            "Failovers": failovers,
            **self._query_meta(meta, filtered_by_acls=acl_filter.reports_filtering),
        }
        return chunked_object_response(json.encode(result), b"Nodes", chunks, acl_filter.report(info)), remote

    async def _matching(self, query: ServiceQuery, instances: RecordList) -> DerivedList[Any]:
        """Returns the instances that pass the filters of the prepared query and of the request."""

        def version(store: Store) -> Hashable:
            return store.catalog.version if query.connect else store.catalog.service_index(query.service)

        key = selection_of(query), self._call.filter if self._call.record_filter else ""
        steps = instances.cached(key, version, None if query.connect else query.service)
        while True:
            try:
                next(steps)
            except StopIteration as end:
                found: DerivedList[Any] = end.value
                return found
            await self._call.caller.time_slices.next()


class ExecuteRemoteQuery(ExecuteQuery):
    """A read that executes the prepared query in the request body, for a datacenter that fails over to this one."""

    _may_fail_over = False

    def _resolved(self) -> PreparedQuery:
        return query_of(self._call.fields)


def parse_limit(text: str) -> int:
    try:
        return parse_int(text) if text else 0
    except ValueError as error:
        raise CallerError(f"Bad limit: {error}", 500) from error


def parse_connect(text: str) -> bool:
    try:
        return bool(text) and parse_bool(text)
    except ValueError as error:
        raise CallerError(f"Error parsing 'connect' value: {error}", 500) from error


def client_address(call: Call) -> str:
    """Returns the client's IP address: the first one in ``X-Forwarded-For``, or else that of the connection."""
    first = call.header(b"x-forwarded-for").partition(",")[0].strip()
    try:
        return str(parse_ip(first))
    except ValueError:
        return call.peer


def _serialize(health: Health) -> dict[str, Any]:
    """Serializes an instance as in health reads, but with null instead of an empty list of checks."""
    checks = [serialize_check(check) for check in health.checks]
    return {
        "Node": serialize_node(health.node),
        "Service": serialize_stored_service(health.service),
        "Checks": checks or None,
    }


# Endpoints


class PreparedRead(BlockingRead):
    """An endpoint that executes or explains a prepared query. It responds at once, even if ``?index`` is given."""

    PARAMETERS = f"{Read.PARAMETERS} near limit connect"

    def _wrap_handler(self, handler: Any) -> Any:
        def respond(call: Call) -> Answer:
            query = handler(call)
            call.options = msgspec.structs.replace(call.options, index=0)
            if (call.query.cached and call.caller.settings.use_cache) or FILLS_CACHE in call.headers:
                set_cached_mode(call, hit=False)
            return run_query(call, query)

        return respond


class QueryRoute(Route):
    """A route below ``/v1/query/``, where Consul answers OPTIONS and unsupported methods differently than elsewhere."""

    __slots__ = ()

    def without_endpoint(self, method: bytes) -> Response:
        if method == b"OPTIONS":
            return json_response({}, head=b"Allow: %b\r\n" % self.allow)
        allow = b"Allow: %b\r\n" % self.allow.removeprefix(b"OPTIONS,")
        return text_response(405, f"method {to_text(method)} not allowed", allow)


FIELDS = Reader(PREPARED_QUERY, go="PreparedQuery")
QUERIES = list_of(ref("PreparedQuery"))
NO_SUCH_QUERY = {404: "There is no such query"}


def _write(handler: Any, summary: str, body: Body | None = None, response_schema: Any = None) -> Endpoint:
    return Write(handler, summary, "query:write", response_schema=response_schema, body=body, guard=by_handler)


ROUTES = (
    Route(
        "/v1/query",
        GET=BlockingRead(
            ListQuery, "Lists the prepared queries", "query:read", response_schema=QUERIES, guard=filtered
        ),
        POST=_write(create, "Creates a prepared query", Body(FIELDS), {"type": "object", "properties": {"ID": TEXT}}),
    ),
    QueryRoute(
        "/v1/query/{id}",
        GET=BlockingRead(
            GetQuery,
            "Reads a prepared query",
            "query:read",
            response_schema=QUERIES,
            guard=filtered,
            statuses=NO_SUCH_QUERY,
        ),
        PUT=_write(update, "Replaces a prepared query", Body(FIELDS, optional=True)),
        DELETE=_write(delete, "Deletes a prepared query"),
    ),
    QueryRoute(
        "/v1/query/{name}/execute",
        GET=PreparedRead(
            ExecuteQuery,
            "Finds instances with a prepared query",
            "service:read node:read",
            "cached",
            ANY_OBJECT,
            guard=filtered,
            filters=HEALTH_FILTERS,
            statuses=NO_SUCH_QUERY,
        ),
    ),
    QueryRoute(
        "/v1/query/{name}/explain",
        GET=PreparedRead(
            ExplainQuery,
            "Shows a prepared query as it would be executed",
            "query:read",
            response_schema=ANY_OBJECT,
            guard=filtered,
            statuses=NO_SUCH_QUERY,
        ),
    ),
)
