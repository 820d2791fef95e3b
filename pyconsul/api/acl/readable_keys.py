"""Serves ``/v1/internal/acl/readable-keys``, which lists the keys and prefixes that a token's rules allow it to read.

The web UI uses them as starting points if the token may read only a part of the KV store (docs/design/ui.md). Listing
keys would not work for that: the keys may not exist yet, and listing may need ``key:list``. Consul has no such
endpoint.
"""

from pyconsul.api.acl.authorize import AuthorizeEndpoint
from pyconsul.api.call import Call
from pyconsul.api.endpoint import Route
from pyconsul.api.guards import by_handler
from pyconsul.api.schemas import ANY_OBJECT, list_of
from pyconsul.net.http.response import Response, json_response


def readable_keys(call: Call) -> Response:
    rules = call.access.authorizer.rules
    names = sorted((rule.name, rule.prefix) for rule in rules if rule.kind == "key" and rule.level != "deny")
    return json_response([{"Name": name, "Prefix": prefix} for name, prefix in names])


ROUTES = (
    Route(
        "/v1/internal/acl/readable-keys",
        GET=AuthorizeEndpoint(
            readable_keys,
            "The keys and prefixes that the token's rules allow it to read",
            "",
            response_schema=list_of(ANY_OBJECT),
            guard=by_handler,
        ),
    ),
)
