"""Serves ``/v1/internal/acl/authorize``, which checks a token's permissions. See docs/reference/http/acl.md."""

from typing import Any

from pyconsul.acl.rules import NAMED, UNNAMED
from pyconsul.api.acl.shared import AclStatus
from pyconsul.api.bodies import Body, read_body
from pyconsul.api.call import Call
from pyconsul.api.endpoint import Route
from pyconsul.api.guards import by_handler
from pyconsul.api.schemas import ANY_OBJECT, list_of
from pyconsul.codec import json
from pyconsul.codec.fields import FLAG, TEXT, Field, Reader, a_list
from pyconsul.codec.quote import quote
from pyconsul.errors import CallerError, DecodeError
from pyconsul.net.http.response import Response, json_response

REQUESTS_MAX = 64

_ACCESS: dict[str, tuple[str, ...]] = dict.fromkeys((*NAMED, *UNNAMED), ("read", "write"))
_ACCESS["intention"] = ("read", "write", "write-any")
_ACCESS["key"] = ("read", "list", "write", "write-prefix")
_PERMISSIONS = {"write-prefix": "key_prefix:write", "write-any": "any_intention:write"}
"""The internal permission for each access level that applies to many keys or intentions at once."""

_REQUEST = (
    Field("Resource", "resource", TEXT),
    Field("Segment", "segment", TEXT),
    Field("Access", "access", TEXT),
    Field("Prefix", "prefix", FLAG),
)


class AuthorizeBody(Body):
    """A request body with a list of permissions to check, each as resource, segment and access level."""

    def read(self, call: Call) -> dict[str, Any]:
        try:
            items = a_list(json.decode(read_body(call)))
            return {"questions": [self._reader(item) for item in items]}
        except DecodeError as error:
            raise CallerError(f"Failed to decode request body: {error}") from error


class AuthorizeEndpoint(AclStatus):
    """An endpoint that reports a token's permissions from the local state, so it works without a leader."""

    def mode(self, call: Call) -> None:
        return None


def authorize(call: Call) -> Response:
    requests = call.fields["questions"]
    if len(requests) > REQUESTS_MAX:
        raise CallerError(f"Refusing to process more than {REQUESTS_MAX} authorizations at once")
    rules = call.access.authorizer
    answers = []
    for request in requests:
        kind, segment, level = (request.get(name, "") for name in ("resource", "segment", "access"))
        if kind not in _ACCESS:
            raise CallerError(f"Invalid ACL resource requested: {quote(kind)}")
        if level.lower() not in _ACCESS[kind]:
            raise CallerError(f"Invalid access level for {kind} resource: {level}")
        permission = _PERMISSIONS.get(level.lower(), f"{kind}:{level.lower()}")
        asked = {"Resource": kind, **({"Segment": segment} if segment else {}), "Access": level}
        if not request.get("prefix"):
            answers.append({**asked, "Allow": rules.as_written(permission, segment)})
        elif kind in UNNAMED or level.lower() in _PERMISSIONS:
            raise CallerError(f"Prefix does not apply to {kind}:{level}: leave it out")
        else:
            answers.append({**asked, "Prefix": True, "Allow": rules.allows_prefix(permission, segment)})
    return json_response(answers)


ROUTES = (
    Route(
        "/v1/internal/acl/authorize",
        POST=AuthorizeEndpoint(
            authorize,
            "What the token may do, as the web UI asks",
            "",
            response_schema=list_of(ANY_OBJECT),
            body=AuthorizeBody(Reader(_REQUEST, strict=False)),
            guard=by_handler,
        ),
    ),
)
