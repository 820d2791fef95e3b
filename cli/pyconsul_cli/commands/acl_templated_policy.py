"""The ``pyconsul acl templated-policy`` commands, which list, read and preview the templates of ACL policies."""

lazy from typing import Any

from pyconsul.codec.go_flags import STRING, STRINGS, Flag
from pyconsul_cli.acl_flags import VARIABLE_FLAG, json_body, templated_policies
from pyconsul_cli.acl_text import POLICIES
from pyconsul_cli.command import FORMAT_FLAG, CliCommand, CommandError, Context, failing
from pyconsul_cli.output import to_json

LIST = "/v1/acl/templated-policies"
PATH = "/v1/acl/templated-policy"


def list_all(context: Context) -> int:
    with failing("Failed to retrieve the templated policies"):
        templates = context.client().get(LIST).json_object()
    context.out(to_json(templates) if context.wants_json() else "\n".join(map(_text, templates.values())))
    return 0


def read(context: Context) -> int:
    if not (name := context.flags.string("name")):
        raise CommandError("Must specify the -name parameter")
    with failing(f'Error reading templated policy "{name}"'):
        template = context.client().get(f"{PATH}/name/{name}").json_object()
    context.out(to_json(template) if context.wants_json() else f"{_text(template)}Rules:{template['Template']}")
    return 0


def preview(context: Context) -> int:
    given = templated_policies(context, "name", "file")
    if len(given) != 1:
        raise CommandError("Name one templated policy, by -name or in the file of -file")
    name, variables = given[0]["TemplateName"], given[0].get("TemplateVariables", {})
    with failing(f'Error previewing templated policy "{name}"'):
        response = context.client().request("POST", f"{PATH}/preview/{name}", body=json_body(variables))
        POLICIES.show(context, response.expect_ok().json_object())
    return 0


def _text(template: dict[str, Any]) -> str:
    return (
        f"Name:         {template['TemplateName']}\nDescription:  {template.get('Description', '')}\n"
        f"Variables:    {'name' if template['Schema'] else 'none'}\n"
    )


_NAME = Flag("name", STRING, "Name of the template, such as builtin/service.")

COMMANDS = {
    "acl templated-policy list": CliCommand(
        list_all,
        sets="CSN",
        flags=(FORMAT_FLAG,),
        about="Lists the templates of policies, with what each allows and whether it takes a name.",
        examples=("acl templated-policy list",),
    ),
    "acl templated-policy read": CliCommand(
        read,
        sets="CSN",
        flags=(_NAME, FORMAT_FLAG),
        about="Shows a template of policies with its rules.",
        examples=("acl templated-policy read -name builtin/service",),
    ),
    "acl templated-policy preview": CliCommand(
        preview,
        sets="CSN",
        flags=(
            Flag("name", STRINGS, _NAME.help),
            VARIABLE_FLAG,
            Flag("file", STRINGS, "File with one templated policy, as for 'acl token create'.", value_name="path"),
            FORMAT_FLAG,
        ),
        about="Shows the policy that a template gives with these variables. It stores nothing.",
        examples=("acl templated-policy preview -name builtin/service -var name:web",),
    ),
}
