"""Serves the endpoints for this agent's health checks and maintenance mode. See docs/reference/http/checks.md."""

from typing import Any

import msgspec

from pyconsul.api.acl_filter import AclFilter
from pyconsul.api.bodies import Body
from pyconsul.api.call import UNCHECKED, Call
from pyconsul.api.catalog.as_json import serialize_check
from pyconsul.api.catalog.permissions import for_check
from pyconsul.api.catalog.selectors import CHECK_SELECTORS
from pyconsul.api.context import Api
from pyconsul.api.endpoint import AgentEndpoint, AsyncHandler, Route
from pyconsul.api.guards import filtered, own_node
from pyconsul.api.schemas import map_of, ref
from pyconsul.api.warnings import warned
from pyconsul.codec.fields import TEXT, Field, Predicate, Reader, a_map
from pyconsul.codec.filters import Filters
from pyconsul.codec.numbers import parse_bool
from pyconsul.codec.quote import quote
from pyconsul.errors import CallerError, DecodeError
from pyconsul.local.check_runner import must_be_runnable
from pyconsul.local.definitions import CheckDefinition, check_rules
from pyconsul.local.state import UNKNOWN_CHECK, UNKNOWN_SERVICE, valid_status
from pyconsul.model.catalog import AGENT_CHECK, CRITICAL, PASSING, SERF_CHECK_ID, WARNING, Check
from pyconsul.net.http.response import EMPTY, Response, json_response
from pyconsul.state.catalog import Catalog

read_check = Reader(AGENT_CHECK, underscored=True)


class LazyFilters(Filters):
    """A compiler of ``?filter`` expressions that delays all validation except for the syntax.

    As in Consul, other errors show only when there is a health check to evaluate the expression on.
    """

    def compile(self, text: str) -> Predicate:
        from pyconsul.codec.expression import parse

        parse(text)

        def test(record: Any) -> bool:
            try:
                return super(LazyFilters, self).compile(text)(record)
            except DecodeError as error:
                raise CallerError(str(error), 500) from error

        return test


def may_write_service(call: Call) -> None:
    """Requires write permission on the service whose ID is in the URL path. An unknown ID is left to the handler."""
    service = call.api.local.state.services.get(call.argument_text)
    if service is not None:
        call.access.require("service:write", service.service)


def _may_write_check(call: Call) -> None:
    check = call.api.local.state.checks.get(call.argument_text)
    if check is not None:
        _require_for(call, check.record.service_id)


def _may_register(call: Call) -> None:
    _require_for(call, call.fields.get("service_id", ""))
    may_replace_check(call, call.fields.get("check_id") or call.fields.get("name", ""))


def may_replace_check(call: Call, check_id: str) -> None:
    """Requires write permission on any existing check with this ID. Replacing ``serfHealth`` needs ``node:write``."""
    if check_id.lower() == SERF_CHECK_ID.lower():
        call.access.require("node:write", call.api.backend.node_name)
    state = call.api.local.state
    for each in state.check_spellings.of(check_id):
        _require_for(call, state.checks[each].record.service_id)
    catalog = trusted_catalog(call.api)
    listed = catalog.check(call.api.backend.node_name, check_id) if catalog is not None else None
    if catalog is not None and listed is not None:
        call.access.require(*for_check(catalog, listed))


def trusted_catalog(api: Api) -> Catalog | None:
    """Returns the catalog in which ACL checks may look up who owns a service ID or check ID.

    Returns None on a client agent: its copy may be stale, and the servers enforce ACLs on the catalog anyway.
    """
    has_own_tokens = api.resolver is None or api.resolver.prefetch is None
    return api.consensus.store.catalog if has_own_tokens or api.config.server else None


async def may_alias(call: Call, check: CheckDefinition) -> None:
    """Requires read permission on the target of an alias check, because the alias exposes the target's check output."""
    own_node, service_id = call.api.backend.node_name, check.alias_service
    node = check.alias_node or own_node
    if not service_id:
        if check.alias_node:
            call.access.require("node:read", node)
        return
    service = call.api.local.state.services.get(service_id) if node == own_node else None
    service = service or (await call.api.local.catalog_about(node)).service(node, service_id)
    call.access.require("service:read", service.service if service is not None else service_id)


def _require_for(call: Call, service_id: str) -> None:
    """Requires the permission to write a check: ``service:write``, or ``node:write`` if ``service_id`` is empty."""
    if not service_id:
        call.access.require("node:write", call.api.backend.node_name)
        return
    service = call.api.local.state.services.get(service_id)
    if service is not None:  # Registering a check for an unknown service fails anyway.
        call.access.require("service:write", service.service)


async def register(call: Call) -> Response:
    definition = check_definition(call.fields, call.api.local.scripts_enabled)
    if call.access is not UNCHECKED:
        await may_alias(call, definition)
        _may_register(call)  # Authorize again: another registration may have arrived during the await.
    return warned(EMPTY, await call.api.local.register_check(definition))


def check_definition(given: dict[str, Any], scripts_enabled: bool) -> CheckDefinition:
    """Builds a check definition from the AGENT_CHECK fields of a request body. Raises CallerError if it is invalid."""
    definition = CheckDefinition(**given)
    if not definition.name:
        raise CallerError("Missing check name")
    if definition.status and not valid_status(definition.status):
        raise CallerError("Bad check status")
    return runnable_check(definition, scripts_enabled)


def runnable_check(definition: CheckDefinition, scripts_enabled: bool) -> CheckDefinition:
    """Validates a check, and defaults its ID to its name. Raises CallerError for one that cannot be run."""
    check_rules(definition)
    must_be_runnable(definition, scripts_enabled)
    return msgspec.structs.replace(definition, check_id=definition.check_id or definition.name, shows_times=True)


async def deregister(call: Call) -> Response:
    check_id = call.argument_text
    if not await call.api.local.deregister_check(check_id):
        raise CallerError(UNKNOWN_CHECK.format(check_id), 404)
    return EMPTY


def list_all(call: Call) -> Response:
    acl_filter = AclFilter(call.access)
    checks = [
        check.record
        for check in call.api.local.state.checks.values()
        if acl_filter.allows_all or _is_readable(call.api, acl_filter, check.record)
    ]
    serialized = {check.check_id: serialize_check(check) for check in call.apply_filter(checks)}
    return json_response(a_map(serialized), info=acl_filter.report())


def _is_readable(api: Api, acl_filter: AclFilter, check: Check) -> bool:
    service = api.local.state.services.get(check.service_id)
    if service is None:
        return acl_filter.allows("node:read", api.backend.node_name)
    return acl_filter.allows("service:read", service.service)


def ttl_update(status: str) -> AsyncHandler:
    """Makes the handler that sets a TTL check to ``status``."""

    async def update(call: Call) -> Response:
        await call.api.local.update_ttl(call.argument_text, status, call.query.get("note"))
        return EMPTY

    return update


pass_ = ttl_update(PASSING)
warn = ttl_update(WARNING)
fail = ttl_update(CRITICAL)


async def update(call: Call) -> Response:
    status = call.fields.get("status", "")
    if not valid_status(status):
        raise CallerError(f"Invalid check status: '{status}'")
    await call.api.local.update_ttl(call.argument_text, status, call.fields.get("output", ""))
    return EMPTY


def require_intended_node(call: Call) -> None:
    """Checks that the ``if-node`` parameter, if given, names this agent.

    Raises CallerError (409) if the request was meant for another agent, as can happen behind a load balancer.
    """
    intended, own = call.query.get("if-node"), own_node(call)
    if intended and intended.lower() != own.lower():
        raise CallerError(
            f"Nothing was done: the request is for the agent of node {quote(intended)}, but reached {quote(own)}. "
            "Send it to that agent's own address",
            409,
        )


async def node_maintenance(call: Call) -> Response:
    require_intended_node(call)
    await call.api.local.set_maintenance("", _enable(call), call.query.get("reason"))
    return EMPTY


async def service_maintenance(call: Call) -> Response:
    require_intended_node(call)
    service_id = call.argument_text
    enable = _enable(call)
    if service_id not in call.api.local.state.services:
        raise CallerError(UNKNOWN_SERVICE.format(service_id), 404)
    await call.api.local.set_maintenance(service_id, enable, call.query.get("reason"), call.effective_token)
    return EMPTY


def check_enable(call: Call) -> None:
    _enable(call)


def _enable(call: Call) -> bool:
    if "enable" not in call.query:
        raise CallerError("Missing value for enable")
    value = call.query.get("enable")
    try:
        return parse_bool(value)
    except DecodeError as error:
        raise CallerError(f'Invalid value for enable: "{value}"') from error


_REPORT = (Field("Status", "status", TEXT), Field("Output", "output", TEXT))


OTHER_NODE = {409: "The agent is not the one that if-node names"}
NO_CHECK = {404: "The agent has no such check"}


def _reporting(handler: AsyncHandler, status: str) -> AgentEndpoint:
    return AgentEndpoint(
        handler,
        f"Sets a TTL check to {status}",
        "service:write node:write",
        "note",
        guard=_may_write_check,
        statuses=NO_CHECK,
    )


ROUTES = (
    Route(
        "/v1/agent/checks",
        GET=AgentEndpoint(
            list_all,
            "The checks of this agent",
            "service:read node:read",
            response_schema=map_of(ref("Check")),
            guard=filtered,
            filters=LazyFilters(CHECK_SELECTORS),
        ),
    ),
    Route(
        "/v1/agent/check/register",
        PUT=AgentEndpoint(
            register,
            "Adds or replaces a check",
            "service:write node:write",
            body=Body(read_check, "Name"),
            guard=_may_register,
            statuses={404: "The agent does not have the service of the check"},
        ),
    ),
    Route(
        "/v1/agent/check/deregister/{id}",
        PUT=AgentEndpoint(
            deregister, "Removes a check", "service:write node:write", guard=_may_write_check, statuses=NO_CHECK
        ),
    ),
    Route("/v1/agent/check/pass/{id}", PUT=_reporting(pass_, PASSING)),
    Route("/v1/agent/check/warn/{id}", PUT=_reporting(warn, WARNING)),
    Route("/v1/agent/check/fail/{id}", PUT=_reporting(fail, CRITICAL)),
    Route(
        "/v1/agent/check/update/{id}",
        PUT=AgentEndpoint(
            update,
            "Sets status and output of a TTL check",
            "service:write node:write",
            body=Body(Reader(_REPORT, go="agent.checkUpdate"), "Status"),
            guard=_may_write_check,
            statuses=NO_CHECK,
        ),
    ),
    Route(
        "/v1/agent/maintenance",
        PUT=AgentEndpoint(
            node_maintenance,
            "Takes the node out of use, or back",
            "node:write",
            "enable reason if-node",
            resource=own_node,
            check=check_enable,
            statuses=OTHER_NODE,
        ),
    ),
)
