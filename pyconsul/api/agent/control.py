"""``/v1/agent/…``: information about this agent, and commands to join, leave or reload."""

from itertools import islice

from pyconsul.api.acl_filter import AclFilter
from pyconsul.api.call import Call
from pyconsul.api.chunked_json import chunked_response, encode_rows
from pyconsul.api.endpoint import AgentEndpoint, Route
from pyconsul.api.guards import filtered
from pyconsul.api.schemas import ANY_OBJECT, list_of
from pyconsul.api.warnings import logged_warnings, warned
from pyconsul.codec.fields import response_schema, serializer
from pyconsul.codec.filters import Filters
from pyconsul.errors import CallerError, ConfigError
from pyconsul.model.member import MEMBER
from pyconsul.net.http.response import EMPTY, Response, json_response
from pyconsul.server.backend import MemberInfo
from pyconsul.system.time_slices import BATCH_ROWS
from pyconsul.version import BUILD_DATE, CONSUL_API_VERSION

serialize_member = serializer("Member", MEMBER)


async def self_info(call: Call) -> Response:
    return json_response(await call.api.backend.agent.self_info())


def version(call: Call) -> Response:
    return json_response({"SHA": "", "BuildDate": BUILD_DATE, "HumanVersion": CONSUL_API_VERSION, "FIPS": ""})


async def members(call: Call) -> Response:
    wan = bool(call.query.get("wan"))
    segment = call.query.get("segment")
    if segment not in ("", "_all"):
        if wan:
            raise CallerError("Cannot provide a segment with wan=true")
        raise CallerError("Network segments are not supported in this version of Consul", 500)
    acl_filter = AclFilter(call.access)
    found: list[MemberInfo] = []
    rest = iter(call.api.backend.agent.members(wan))
    while batch := list(islice(rest, BATCH_ROWS)):
        found += call.apply_filter(acl_filter.only(batch, "node:read", lambda member: member.name))
        if len(batch) == BATCH_ROWS:
            await call.caller.time_slices.next()
    return chunked_response(encode_rows(found, serialize_member), acl_filter.report())


async def join(call: Call) -> Response:
    warnings = await call.api.backend.agent.join(call.argument_text, bool(call.query.get("wan")))
    return Response(200, info=logged_warnings("join", warnings))


async def leave(call: Call) -> Response:
    return warned(EMPTY, await call.api.backend.agent.leave())


async def force_leave(call: Call) -> Response:
    query = call.query
    await call.api.backend.agent.force_leave(call.argument_text, "prune" in query, "wan" in query)
    return EMPTY


async def reload(call: Call) -> Response:
    try:
        return warned(EMPTY, await call.api.backend.agent.reload())
    except ConfigError as error:
        raise CallerError(str(error), 500) from error


ROUTES = (
    Route(
        "/v1/agent/self",
        GET=AgentEndpoint(
            self_info, "Configuration, member and statistics of this agent", "agent:read", response_schema=ANY_OBJECT
        ),
    ),
    Route(
        "/v1/agent/version",
        GET=AgentEndpoint(version, "The release of Consul that this agent is like", "", response_schema=ANY_OBJECT),
    ),
    Route(
        "/v1/agent/members",
        GET=AgentEndpoint(
            members,
            "The members of the gossip pool",
            "node:read",
            "wan segment",
            list_of(response_schema(MEMBER)),
            guard=filtered,
            filters=Filters(field for field in MEMBER if field.name != "Addr"),
        ),
    ),
    Route("/v1/agent/join/{address}", PUT=AgentEndpoint(join, "Joins the pool of another agent", "agent:write", "wan")),
    Route("/v1/agent/leave", PUT=AgentEndpoint(leave, "Leaves the cluster; the process ends", "agent:write")),
    Route(
        "/v1/agent/force-leave/{node}",
        PUT=AgentEndpoint(force_leave, "Takes a failed member for gone", "operator:write", "prune wan"),
    ),
    Route("/v1/agent/reload", PUT=AgentEndpoint(reload, "Reads the configuration again", "agent:write")),
)
