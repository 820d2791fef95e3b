"""Serves ``/v1/agent/service…``, which registers, lists and removes this agent's services.

See docs/reference/http/agent.md, "Services of the agent".
"""

from collections.abc import Iterable
from itertools import islice
from operator import attrgetter
from typing import Any

from msgspec import UNSET

from pyconsul.api.acl_filter import AclFilter
from pyconsul.api.agent.checks import (
    OTHER_NODE,
    may_alias,
    may_replace_check,
    may_write_service,
    require_intended_node,
    service_maintenance,
    trusted_catalog,
)
from pyconsul.api.agent.content_hash import content_hash
from pyconsul.api.agent.service_definitions import service_definitions
from pyconsul.api.blocking import BlockedRequest, Wake, WatchHandle, wait_seconds
from pyconsul.api.bodies import Body, limit_repeated_name
from pyconsul.api.call import UNCHECKED, Call
from pyconsul.api.context import Api
from pyconsul.api.endpoint import AgentEndpoint, Route, require_argument
from pyconsul.api.guards import by_handler, filtered
from pyconsul.api.params import parse_wait
from pyconsul.api.schemas import ANY_OBJECT, map_of
from pyconsul.api.warnings import warned
from pyconsul.codec.fields import as_dict, serializer
from pyconsul.codec.filters import Filters
from pyconsul.errors import CallerError
from pyconsul.local.definitions import CheckDefinition
from pyconsul.local.state import UNKNOWN_SERVICE
from pyconsul.mesh.service_kinds import PROXIES, sidecar_of
from pyconsul.model.catalog import LOCAL_SERVICE, SERVICE, Service, read_service
from pyconsul.model.unsupported import service_warnings
from pyconsul.net.http.response import EMPTY, Answer, Response, json_response, text_response
from pyconsul.net.http.response_info import ResponseInfo

SYNC_WARNINGS_MAX = 5

_serialize = serializer(
    "LocalService", (field._replace(empty="") if field.name == "Datacenter" else field for field in LOCAL_SERVICE)
)


def may_read_service(call: Call) -> None:
    service = call.api.local.state.services.get(call.argument_text)
    if service is not None:
        call.access.require("service:read", service.service)


async def register(call: Call) -> Response:
    services = (call.fields, sidecar_of(call.fields) or {})
    longest = max((each.get(field, "") for each in services for field in ("id", "service")), key=len)
    limit_repeated_name(longest, sum(len(each.get("checks", ())) for each in services))
    local = call.api.local
    found = service_definitions(
        call.api.backend.node_name,
        call.fields,
        local.scripts_enabled,
        local.state.ports,
        call.api.config.ports.sidecars,
    )
    replace = call.query.get("replace-existing-checks") if "replace-existing-checks" in call.query else "no"
    if call.access is not UNCHECKED:
        await _may_register(call, found)
    warnings: list[str] = []
    for service, checks in found:
        was_refused = local.sync.refusal_of(service.id)
        warnings += await local.register_service(service, checks, replace in ("", "true"), call.token)
        # Registering an unchanged service triggers no sync. Retry a refused sync anyway, because the token or the free
        # space on the servers may have changed.
        if was_refused:
            await local.sync.retry_refused(service.id)
    warnings += _sync_warnings(call.api, (service for service, _ in found))
    return warned(EMPTY, warnings + [warning for service, _ in found for warning in service_warnings(service)])


def _sync_warnings(api: Api, services: Iterable[Service]) -> list[str]:
    """Returns a warning for each service that the agent fails to sync to the catalog, up to ``SYNC_WARNINGS_MAX``."""
    sync = api.local.sync
    problems = ((each.id, why) for each in services if (why := sync.problem_of(each.id)))
    return [
        f'service "{id_}" may be missing or outdated in the catalog, and the agent keeps trying: {why}'
        for id_, why in islice(problems, SYNC_WARNINGS_MAX if sync.status.is_failing else 0)
    ]


async def _may_register(call: Call, found: list[tuple[Service, list[CheckDefinition]]]) -> None:
    """Requires permissions on the new services, on the services and checks they replace, and on alias targets."""
    node, catalog, state = call.api.backend.node_name, trusted_catalog(call.api), call.api.local.state
    new = {service.id for service, _ in found}
    for check in (check for _, checks in found for check in checks):
        if check.alias_node not in ("", node) or check.alias_service not in new:
            await may_alias(call, check)
    for service, checks in found:
        listed = catalog.service(node, service.id) if catalog is not None else None
        for each in (service, *map(state.services.get, state.service_spellings.of(service.id)), listed):
            if each is not None:
                call.access.require("service:write", each.service)
        for check in checks:
            may_replace_check(call, check.check_id)


async def deregister(call: Call) -> Response:
    require_intended_node(call)
    service_id = call.argument_text
    if not await call.api.local.deregister_service(service_id):
        raise CallerError(UNKNOWN_SERVICE.format(service_id), 404)
    return EMPTY


def list_all(call: Call) -> Response:
    acl_filter = AclFilter(call.access)
    found = acl_filter.only(call.api.local.state.services.values(), "service:read", attrgetter("service"))
    listed, datacenter = list(call.apply_filter(found)), call.api.backend.datacenter
    serialized = {each.id: service_struct(each, datacenter) for each in sorted(listed, key=attrgetter("id"))}
    return warned(json_response(serialized, info=acl_filter.report()), _sync_warnings(call.api, listed))


def service_struct(service: Service, datacenter: str) -> Any:
    """Serializes a service of this agent as a Struct. Only proxies and gateways have a ``Proxy`` field."""
    found = _serialize(service)
    found.Datacenter = datacenter
    found.Meta = service.meta or {}
    found.Proxy = _as_of_agents(as_dict(found.Proxy)) if service.kind in PROXIES else UNSET
    found.Connect = service.connect or UNSET
    found.Locality = service.locality or UNSET
    return found


def _service_fields(api: Api, service: Service) -> dict[str, Any]:
    return as_dict(service_struct(service, api.backend.datacenter))


def _in_order(fields: dict[str, Any]) -> dict[str, Any]:
    return {field.name: fields[field.name] for field in LOCAL_SERVICE if field.name in fields}


def _as_of_agents(proxy: dict[str, Any]) -> dict[str, Any]:
    """Converts a serialized ``Proxy`` field in place from the catalog API's form to the agent API's, and returns it.

    The two APIs differ in which empty fields they omit.
    """
    for part, name in ((proxy, "Mode"), *((upstream, "Datacenter") for upstream in proxy.get("Upstreams", ()))):
        if not part.get(name):
            part.pop(name, None)
    for path in proxy["Expose"].get("Paths", ()):
        path.setdefault("ParsedFromCheck", False)
    return proxy


def one(call: Call) -> Answer:
    """Reads one local service. With ``?hash``, blocks until the service's content hash differs from the given hash."""
    wait_ns = parse_wait(call.query)
    service = ServiceHashQuery(call.api, call.argument_text, call.query.get("hash"))
    if service.has_changed():
        return service.respond()
    return BlockedRequest(call, service, wait_seconds(call.api, wait_ns))


class ServiceHashQuery:
    """A blocking query for a local service that waits while the service's content hash equals ``known``."""

    __slots__ = ("_api", "_id", "_known")

    def __init__(self, api: Api, service_id: str, known: str) -> None:
        self._api = api
        self._id = service_id
        self._known = known

    def has_changed(self) -> bool:
        service = self._api.local.state.services.get(self._id)
        if not self._known or service is None:
            return True
        return content_hash(_service_fields(self._api, service)) != self._known

    def watch(self, wake: Wake) -> WatchHandle:
        return self._api.local.state.watch(wake)

    def respond(self) -> Response:
        service = self._api.local.state.services.get(self._id)
        if service is None:
            return text_response(404, f"unknown service ID: {self._id}")
        fields = _service_fields(self._api, service)
        digest = content_hash(fields)
        return json_response(_in_order(fields | {"ContentHash": digest}), info=ResponseInfo(content_hash=digest))


NO_SERVICE = {404: "The agent has no such service"}

ROUTES = (
    Route(
        "/v1/agent/services",
        GET=AgentEndpoint(
            list_all,
            "The services of this agent",
            "service:read",
            response_schema=map_of(ANY_OBJECT),
            guard=filtered,
            filters=Filters(SERVICE),
        ),
    ),
    Route(
        "/v1/agent/service/{id}",
        GET=AgentEndpoint(
            one,
            "One service; waits while its hash is the given one",
            "service:read",
            "hash wait",
            ANY_OBJECT,
            guard=may_read_service,
            statuses=NO_SERVICE,
        ),
    ),
    Route(
        "/v1/agent/service/register",
        PUT=AgentEndpoint(
            register,
            "Adds or replaces a service",
            "service:write",
            "replace-existing-checks",
            body=Body(read_service, "Name"),
            guard=by_handler,
        ),
    ),
    Route(
        "/v1/agent/service/deregister/{id}",
        PUT=AgentEndpoint(
            deregister,
            "Removes a service with its checks",
            "service:write",
            "if-node",
            guard=may_write_service,
            statuses=NO_SERVICE | OTHER_NODE,
        ),
    ),
    Route(
        "/v1/agent/service/maintenance/{id}",
        PUT=AgentEndpoint(
            service_maintenance,
            "Takes a service out of use, or back",
            "service:write",
            "enable reason if-node",
            guard=may_write_service,
            check=require_argument("Missing service ID"),
            statuses=NO_SERVICE | OTHER_NODE,
        ),
    ),
)
