"""The ``pyconsul acl binding-rule`` commands, which create, read, update, delete and list ACL binding rules."""

lazy from typing import Any

from pyconsul.codec.go_flags import PAIRS, STRING, Flag
from pyconsul_cli.acl_flags import NO_MERGE_FLAG, OUTPUT_FLAGS, description_flag, full_id, id_flag, json_body
from pyconsul_cli.acl_text import BINDING_RULES
from pyconsul_cli.command import CliCommand, CommandError, Context, failing
lazy from pyconsul.client.http.client import Client

LIST = "/v1/acl/binding-rules"
PATH = "/v1/acl/binding-rule"
EMPTY_SELECTOR = (
    "Error: -selector is empty, so nothing was changed. To keep the selector, omit the flag. To let the rule apply to "
    "all logins, give -no-merge with -bind-type and -bind-name"
)


def create(context: Context) -> int:
    flags = context.flags
    for name in ("method", "bind-name"):
        if not flags.string(name):
            raise CommandError(f"Missing required '-{name}' flag", with_help=True)
    rule = {"AuthMethod": flags.string("method"), "BindType": "service", **_fields_from_flags(context)}
    with failing("Failed to create new binding rule"):
        BINDING_RULES.show(context, context.client().put(PATH, (), json_body(rule)).json_object())
    return 0


def read(context: Context) -> int:
    client = context.client()
    BINDING_RULES.show(context, _existing(client, _id(context, client, "Must specify the -id parameter.")))
    return 0


def update(context: Context) -> int:
    client = context.client()
    id_ = _id(context, client, "Cannot update a binding rule without specifying the -id parameter")
    old = _existing(client, id_)
    base = {name: old[name] for name in ("ID", "AuthMethod")} if context.flags.boolean("no-merge") else old
    if "selector" in context.flags.given and not context.flags.string("selector") and base.get("Selector"):
        raise CommandError(EMPTY_SELECTOR)
    if context.flags.string("bind-type") not in ("", "templated-policy"):
        base.pop("BindVars", None)
    with failing(f'Error updating binding rule "{id_}"'):
        body = json_body({**base, **_fields_from_flags(context)})
        BINDING_RULES.show(context, client.put(f"{PATH}/{id_}", (), body).json_object())
    return 0


def delete(context: Context) -> int:
    client = context.client()
    id_ = _id(context, client, "Must specify the -id parameter")
    with failing(f'Error deleting binding rule "{id_}"'):
        client.delete(f"{PATH}/{id_}")
    context.out(f'Binding rule "{id_}" deleted successfully')
    return 0


def list_all(context: Context) -> int:
    method = context.flags.string("method")
    with failing("Failed to retrieve the binding rule list"):
        found = context.client().get(LIST, [("authmethod", method)] if method else ()).json_objects()
        BINDING_RULES.show_list(context, found)
    return 0


def _id(context: Context, client: Client, missing: str) -> str:
    if not context.flags.string("id"):
        raise CommandError(missing)
    return full_id(client, context.flags.string("id"), LIST, "binding rule")


def _existing(client: Client, id_: str) -> dict[str, Any]:
    with failing(f'Error reading binding rule "{id_}"'):
        response = client.request("GET", f"{PATH}/{id_}")
        if response.status == 404:
            raise CommandError(f'Binding rule not found with ID "{id_}"')
        return response.expect_ok().json_object()


def _fields_from_flags(context: Context) -> dict[str, Any]:
    fields = {"Description": "description", "Selector": "selector", "BindType": "bind-type", "BindName": "bind-name"}
    given = {field: context.flags.string(flag) for field, flag in fields.items()}
    return {field: value for field, value in {**given, "BindVars": context.flags.pairs("bind-vars")}.items() if value}


_CONTENT = (
    description_flag("binding rule"),
    Flag(
        "bind-type",
        STRING,
        "What the rule attaches to the token of a login: service (a service identity, the default for a new rule), "
        "node (a node identity), role, policy or templated-policy.",
        value_name="type",
    ),
    Flag(
        "bind-name",
        STRING,
        "Name of the service, node, role, policy or template to attach; required for a new rule. Except for a "
        "template, it may contain attributes of the login, such as ${value.team}, which the auth method takes from the "
        "bearer token, for example from the claims of a JWT.",
        value_name="name",
    ),
    Flag(
        "bind-vars",
        PAIRS,
        "Variable of a templated policy, which may contain attributes of the login: name=${value.team}.",
        value_name="name=value",
    ),
    Flag(
        "selector",
        STRING,
        "Filter expression on the attributes of a login, such as 'value.team == red'. The rule applies only to logins "
        "that match; a rule without a selector applies to all.",
        value_name="filter",
    ),
)
_METHOD = Flag("method", STRING, "Name of the auth method that the binding rule belongs to.", value_name="name")

COMMANDS = {
    "acl binding-rule create": CliCommand(
        create,
        sets="CSN",
        flags=(_METHOD, *_CONTENT, *OUTPUT_FLAGS),
        about="Creates a binding rule for the auth method that -method names. The rule attaches a role, a policy, "
        "a templated policy or an identity to the ACL token of each login that matches its selector. An identity is a "
        "ready-made policy for one service, or for one node's agent.",
        examples=("acl binding-rule create -method ci -bind-name '${value.team}-web'",),
    ),
    "acl binding-rule read": CliCommand(
        read,
        sets="CSN",
        flags=(id_flag("binding rule"), *OUTPUT_FLAGS),
        about="Shows the ACL binding rule that -id names.",
        examples=("acl binding-rule read -id f2f7a9b8",),
    ),
    "acl binding-rule update": CliCommand(
        update,
        sets="CSN",
        flags=(id_flag("binding rule"), *_CONTENT, NO_MERGE_FLAG, *OUTPUT_FLAGS),
        about="Updates the ACL binding rule that -id names. Fields that no flag sets keep their values, unless "
        "-no-merge is given.",
        examples=("acl binding-rule update -id f2f7a9b8 -bind-type role -bind-name app",),
    ),
    "acl binding-rule delete": CliCommand(
        delete,
        sets="CSN",
        flags=(id_flag("binding rule"),),
        about="Deletes an ACL binding rule. The tokens of earlier logins keep their permissions.",
        examples=("acl binding-rule delete -id f2f7a9b8",),
    ),
    "acl binding-rule list": CliCommand(
        list_all,
        sets="CSN",
        flags=(_METHOD, *OUTPUT_FLAGS),
        about="Lists all ACL binding rules, or with -method those of one auth method.",
        examples=("acl binding-rule list -method ci",),
    ),
}
