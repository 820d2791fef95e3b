"""Tells ``doctor`` which token an agent uses for DNS. ``/v1/agent/self`` hides even whether it has one."""

from pyconsul.api.acl.shared import AgentAclRead
from pyconsul.api.call import Call
from pyconsul.api.endpoint import Route
from pyconsul.api.schemas import ANY_OBJECT, or_null
from pyconsul.errors import AclNotFoundError
from pyconsul.net.http.response import Response, json_response
from pyconsul.server.backend import resolve_token


async def dns_token(call: Call) -> Response:
    """Responds with null without ``acl.tokens.dns``, and with an empty accessor ID if the servers lack that token."""
    if not (secret := call.api.tokens.now.dns):
        return json_response(None)
    assert call.api.resolver is not None
    try:
        return json_response({"AccessorID": (await resolve_token(call.api.resolver, secret)).accessor_id})
    except AclNotFoundError:
        return json_response({"AccessorID": ""})


ROUTES = (
    Route(
        "/v1/internal/acl/dns-token",
        GET=AgentAclRead(
            dns_token, "The accessor ID of the agent's token for DNS", "acl:read", "", or_null(ANY_OBJECT)
        ),
    ),
)
