"""Serves the endpoints that list, read and preview templated ACL policies. See docs/reference/http/acl.md."""

from pyconsul.acl.identities import TEMPLATES, render, why_invalid
from pyconsul.api.acl.as_json import serialize_policy
from pyconsul.api.acl.shared import AgentAclRead, body
from pyconsul.api.call import Call
from pyconsul.api.endpoint import Route, require_argument
from pyconsul.api.schemas import ANY_OBJECT, map_of
from pyconsul.codec import json
from pyconsul.errors import CallerError
from pyconsul.model.acl import TEMPLATE_VARIABLES, TemplatedPolicy
from pyconsul.net.http.response import Response, json_response

NAME_SCHEMA = {"type": "object", "properties": {"name": {"type": "string", "minLength": 1}}, "required": ["name"]}
"""The JSON schema of the variables of a template that takes a name."""


def list_all(call: Call) -> Response:
    return json_response({name: _serialize(name) for name in TEMPLATES})


def read(call: Call) -> Response:
    if call.argument_text not in TEMPLATES:
        raise CallerError(why_invalid(TemplatedPolicy(call.argument_text)))
    return json_response(_serialize(call.argument_text))


def preview(call: Call) -> Response:
    templated = TemplatedPolicy(call.argument_text, call.fields)
    if why := why_invalid(templated):
        raise CallerError(why)
    return json_response(serialize_policy(render(templated)))


def _serialize(name: str) -> dict[str, str]:
    template = TEMPLATES[name]
    schema = json.encode(NAME_SCHEMA).decode() if template.takes_name else ""
    return {"TemplateName": name, "Schema": schema, "Template": template.text, "Description": template.description}


_NO_NAME = require_argument("Missing templated policy Name")

ROUTES = (
    Route(
        "/v1/acl/templated-policies",
        GET=AgentAclRead(list_all, "The templates of policies, by name", "acl:read", "", map_of(ANY_OBJECT)),
    ),
    Route(
        "/v1/acl/templated-policy/name/{name}",
        GET=AgentAclRead(read, "A template of policies", "acl:read", "", ANY_OBJECT, check=_NO_NAME),
    ),
    Route(
        "/v1/acl/templated-policy/preview/{name}",
        POST=AgentAclRead(
            preview,
            "The policy that a template gives with these variables",
            "acl:read",
            "",
            ANY_OBJECT,
            body("Templated policy variables", TEMPLATE_VARIABLES, optional=True),
            check=_NO_NAME,
        ),
    ),
)
