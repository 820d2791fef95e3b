"""Serves ``/v1/status/…`` and ``/v1/catalog/datacenters``, which work without a leader."""

from pyconsul.api.cache.cached import parse_cache_control
from pyconsul.api.call import Call
from pyconsul.api.endpoint import AgentEndpoint, GlobalEndpoint, Read, Route
from pyconsul.api.forwarding import ALWAYS_SERVED
from pyconsul.api.params import agent_cache_key, consistency
from pyconsul.api.schemas import ANY_OBJECT, TEXT, TEXTS
from pyconsul.codec import json
from pyconsul.errors import CallerError
from pyconsul.net.http.response import Response, json_bytes, json_response, text_response
from pyconsul.net.http.response_info import ResponseInfo
from pyconsul.server.backend import Leaderless


def leader(call: Call) -> Response:
    return json_response(call.api.consensus.leader_address())


def peers(call: Call) -> Response:
    return json_response(call.api.consensus.peer_addresses())


def leaderless(call: Call) -> Response:
    found = call.api.backend.agent.leaderless() or Leaderless("", "")
    return json_response({"Cause": found.cause, "Remedy": found.remedy, "Command": found.command})


async def ready(call: Call) -> Response:
    backend = call.api.backend
    if call.datacenter not in ("", backend.datacenter):
        raise CallerError(f"An agent reports only its own readiness: ask one in datacenter {call.datacenter!r}")
    reason = await backend.agent.why_not_ready()
    return text_response(503, reason) if reason else text_response(200, "Ready")


def _ready_endpoint() -> AgentEndpoint:
    statuses = {200: "It can", 503: "It cannot; the text tells why"}
    return AgentEndpoint(ready, "Whether this agent can serve reads and writes now", "", statuses=statuses)


def datacenters(call: Call) -> Response:
    """Lists the known datacenters.

    As in Consul, an invalid consistency mode or Cache-Control header gets an error response whose body is the error
    message followed by the list.
    """
    names, control = json.encode(call.api.backend.datacenters()), call.header(b"cache-control")
    try:
        consistency(call)
        must_fetch = parse_cache_control(control).max_age <= 0
    except CallerError as error:
        return text_response(error.status, str(error) + names.decode())
    if not call.query.cached or not call.caller.settings.use_cache:
        return json_bytes(names)
    hit = call.api.seen_requests.is_repeated(agent_cache_key(call)) and not must_fetch
    return json_bytes(names, info=ResponseInfo(cache_hit=hit))


ROUTES = (
    Route(
        "/v1/status/leader",
        GET=Read(
            leader,
            "The address of the leader, empty when none is known",
            "",
            response_schema=TEXT,
            forwarding=ALWAYS_SERVED,
        ),
    ),
    Route(
        "/v1/status/leaderless",
        GET=Read(
            leaderless,
            "Why there is no leader, and what helps; empty if there is one",
            "",
            response_schema=ANY_OBJECT,
            forwarding=ALWAYS_SERVED,
        ),
    ),
    Route(
        "/v1/status/peers",
        GET=Read(peers, "The addresses of all Raft peers", "", response_schema=TEXTS, forwarding=ALWAYS_SERVED),
    ),
    Route("/v1/status/ready", GET=_ready_endpoint(), HEAD=_ready_endpoint()),
)
DATACENTERS = Route(
    "/v1/catalog/datacenters", GET=GlobalEndpoint(datacenters, "Lists the known datacenters", "", "cached", TEXTS)
)
