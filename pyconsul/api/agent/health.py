"""``/v1/agent/health/service/…``: the health of this agent's services, as a status code.

See docs/reference/http/agent.md, "Services of the agent".
"""

from typing import Any

from pyconsul.api.agent.services import may_read_service, service_struct
from pyconsul.api.call import Call
from pyconsul.api.context import Api
from pyconsul.api.endpoint import AgentEndpoint, Route, require_argument
from pyconsul.api.guards import argument
from pyconsul.api.schemas import ANY_OBJECT, list_of
from pyconsul.model.catalog import CHECK, CRITICAL, PASSING, WARNING, Service
from pyconsul.model.check_definition import NO_DEFINITION
from pyconsul.net.http.response import Response, json_response
from pyconsul.net.http.response_info import ResponseInfo

PLAIN_HEAD = b"Content-Type: text/plain\r\n"
MAINTENANCE = "maintenance"
STATUS_CODES = {PASSING: 200, WARNING: 429, CRITICAL: 503, MAINTENANCE: 503}
WORST_LAST = (PASSING, WARNING, CRITICAL, MAINTENANCE)

_serialize_check = CHECK.view(
    without=("Interval", "Timeout"),
    Type={"attribute": "", "empty": ""},
    Definition={"attribute": "", "empty": NO_DEFINITION},
).serialize


def by_id(call: Call) -> Response:
    service_id = call.argument_text
    service = call.api.local.state.services.get(service_id)
    if service is None:
        reason = f"ServiceId {service_id} not found"
        if _as_text(call):
            return _text(404, reason)
        missing = {"AggregatedStatus": CRITICAL, "Service": None, "Checks": None}
        return json_response(missing, 404, info=ResponseInfo(reason=reason))
    health = _health(call.api, service)
    return _response(call, health["AggregatedStatus"], health)


def by_name(call: Call) -> Response:
    name = call.argument_text
    found = [
        _health(call.api, service) for service in call.api.local.state.services.values() if service.service == name
    ]
    if not found:
        reason = f"ServiceName {name} Not Found"
        if _as_text(call):
            return _text(404, reason)
        return json_response([], 404, info=ResponseInfo(reason=reason))
    return _response(call, _worst([health["AggregatedStatus"] for health in found]), found)


def _health(api: Api, service: Service) -> dict[str, Any]:
    state = api.local.state
    checks = state.checks_of("") + state.checks_of(service.id)
    status = _worst([MAINTENANCE if check.record.type == MAINTENANCE else check.record.status for check in checks])
    return {
        "AggregatedStatus": status,
        "Service": service_struct(service, api.backend.datacenter),
        "Checks": [_serialize_check(check.record) for check in checks],
    }


def _worst(statuses: list[str]) -> str:
    return max(statuses, key=WORST_LAST.index, default=PASSING)


def _response(call: Call, status: str, body: Any) -> Response:
    code = STATUS_CODES[status]
    return _text(code, status) if _as_text(call) else json_response(body, code, info=ResponseInfo(reason=status))


def _text(code: int, text: str) -> Response:
    return Response(code, text.encode(), PLAIN_HEAD, info=ResponseInfo(reason=text))


def _as_text(call: Call) -> bool:
    return call.query.get("format") == "text" or call.header(b"accept").startswith("text/plain")


_CODES = {
    404: "The agent has no such service",
    429: "The worst check is warning",
    503: "The worst check is critical, or service or node are in maintenance",
}

ROUTES = (
    Route(
        "/v1/agent/health/service/id/{id}",
        GET=AgentEndpoint(
            by_id,
            "How a service is, told by the status code",
            "service:read",
            "format",
            ANY_OBJECT,
            guard=may_read_service,
            check=require_argument("Missing serviceID", 500),
            statuses=_CODES,
            text=True,
        ),
    ),
    Route(
        "/v1/agent/health/service/name/{service}",
        GET=AgentEndpoint(
            by_name,
            "How the worst instance of a name is",
            "service:read",
            "format",
            list_of(ANY_OBJECT),
            resource=argument,
            check=require_argument("Missing service Name", 500),
            statuses=_CODES,
            text=True,
        ),
    ),
)
