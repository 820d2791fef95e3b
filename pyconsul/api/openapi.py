"""``/v1/openapi.json``: an OpenAPI 3.1 description of this API. Consul has no such endpoint."""

from collections.abc import Mapping, Sequence
from functools import lru_cache
from typing import Any

from pyconsul.api.bodies import Body
from pyconsul.api.call import Call
from pyconsul.api.endpoint import AgentEndpoint, Endpoint, Route
from pyconsul.api.schemas import ANY_OBJECT, PARAMETERS, SCHEMAS
from pyconsul.codec import json
from pyconsul.net.http.response import Response, json_bytes
from pyconsul.version import VERSION

Groups = Mapping[str, Sequence[Route]]

ERRORS = {
    400: "A parameter or the body is wrong; the text tells what",
    401: "Access control is switched off",
    403: "The configuration blocks the path, or writing from this address",
    413: "The body is too large",
    429: "Too many requests, or too many connections, from one client",
    500: "The request was refused, or could not be carried out now; the text tells why. After a text that begins with "
    "`rpc error`, or that names the leader, it may be tried again",
    503: "There is no room left on a disk that has to take the write; nothing was changed",
}


def route(groups: Groups) -> Route:
    """Returns the route that serves the OpenAPI description of all routes, including this route itself."""

    @lru_cache(maxsize=1)
    def encoded() -> bytes:
        return json.encode(description(groups))

    def openapi(call: Call) -> Response:
        return json_bytes(encoded())

    return Route("/v1/openapi.json", GET=AgentEndpoint(openapi, "This description", "", response_schema=ANY_OBJECT))


IN_OPERATION_ID = ("id", "accessor", "method")
"""The path arguments that become part of the ``operationId``, because their path also exists without the argument."""


def description(groups: Groups) -> dict[str, Any]:
    """Builds the whole OpenAPI document."""
    return {
        "openapi": "3.1.0",
        "info": {
            "title": "pyconsul",
            "version": VERSION,
            "license": {"name": "MIT", "identifier": "MIT"},
            "description": "Consul's HTTP API, as far as pyconsul has it. More in docs/reference/http-api.md.",
        },
        "tags": [{"name": group} for group in groups],
        "paths": {
            each.template: {
                method.decode().lower(): _operation(group, method.decode(), each, endpoint)
                for method, endpoint in each.endpoints.items()
            }
            for group, routes in groups.items()
            for each in routes
        },
        "components": {"schemas": SCHEMAS},
    }


def _operation(group: str, method: str, route: Route, endpoint: Endpoint) -> dict[str, Any]:
    parameters: list[dict[str, Any]] = []
    if route.argument:
        parameters.append(
            {
                "name": route.argument,
                "in": "path",
                "required": True,
                "description": "All of the rest of the path, slashes included",
                "schema": {"type": "string"},
            }
        )
    for name in endpoint.declared.parameters:
        schema, text = endpoint.declared.own_parameters.get(name) or PARAMETERS[name]
        parameters.append({"name": name, "in": "query", "description": text, "schema": schema})
    for name, (schema, text) in endpoint.declared.headers.items():
        parameters.append({"name": name, "in": "header", "description": text, "schema": schema})
    path = route.path.decode().removeprefix("/v1").lstrip("/")
    words = (
        path + (f"by/{route.argument}" if route.argument in IN_OPERATION_ID else "") + route.ending.decode().lstrip("/")
    )
    operation: dict[str, Any] = {
        "tags": [group],
        "summary": endpoint.declared.summary,
        "operationId": method.lower() + "".join(word.title() for word in words.replace("-", "/").split("/")),
        "parameters": parameters,
        "responses": _responses(endpoint),
    }
    if endpoint.declared.permission:
        operation["description"] = f"Permission: `{endpoint.declared.permission.replace(' ', '`, `')}`"
    if endpoint.body is not None:
        operation["requestBody"] = _request_body(endpoint.body)
    return operation


def _responses(endpoint: Endpoint) -> dict[str, Any]:
    """Describes the possible responses of an endpoint.

    Error messages are plain text.
    """
    responses: dict[str, Any] = {"200": {"description": "Done"}}
    if endpoint.declared.response_schema is not None:
        responses["200"]["content"] = {endpoint.declared.media_type: {"schema": endpoint.declared.response_schema}}
    if endpoint.declared.text:
        responses["200"]["content"]["text/plain"] = {"schema": {}}
    for status, text in endpoint.declared.statuses.items():
        responses[str(status)] = {"description": text}
    for status, text in ERRORS.items():
        responses.setdefault(str(status), {"description": text})
    return dict(sorted(responses.items()))


def _request_body(body: Body | str) -> dict[str, Any]:
    if isinstance(body, str):
        return {"content": {"application/octet-stream": {"schema": {}}}}
    return {"content": {"application/json": {"schema": body.schema}}}
