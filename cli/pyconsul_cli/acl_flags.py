"""Flags and look-ups that the commands for tokens, policies and roles share."""

lazy from typing import Any

from pyconsul.codec.go_flags import BOOL, PAIRS, STRING, STRINGS, Flag
from pyconsul_cli.command import FORMAT_FLAG, CommandError, Context, failing, to_bytes
from pyconsul_cli.output import to_json
lazy from pyconsul.acl.builtin import RESERVED_PREFIX
lazy from pyconsul.client.http.client import Client
lazy from pyconsul.codec.hcl import parse_hcl
lazy from pyconsul.codec.json_text import parse_json, require_object
lazy from pyconsul_cli.inputs import read_text

LISTS = {"policy": "/v1/acl/policies", "role": "/v1/acl/roles"}

META_FLAG = Flag("meta", BOOL, "Also show metadata, such as the Raft indexes.")
OUTPUT_FLAGS = (FORMAT_FLAG, META_FLAG)
NO_MERGE_FLAG = Flag("no-merge", BOOL, "Clear the optional fields that no flag sets, instead of keeping them.")

POLICY_FLAGS = (
    Flag("policy-id", STRINGS, "ID or unique ID prefix of a policy to attach; may be repeated.", value_name="id"),
    Flag("policy-name", STRINGS, "Name of a policy to attach; may be repeated.", value_name="name"),
)
ROLE_FLAGS = (
    Flag("role-id", STRINGS, "ID or unique ID prefix of a role to attach; may be repeated.", value_name="id"),
    Flag("role-name", STRINGS, "Name of a role to attach; may be repeated.", value_name="name"),
)
IDENTITY_FLAGS = (
    Flag(
        "service-identity",
        STRINGS,
        "Service identity to attach: a ready-made policy for one service, valid in all or the listed datacenters; may "
        "be repeated.",
        value_name="name[:dc,dc]",
    ),
    Flag(
        "node-identity",
        STRINGS,
        "Node identity to attach: a policy for one agent; may be repeated.",
        value_name="name:dc",
    ),
)
VARIABLE_FLAG = Flag(
    "var", PAIRS, "Variable of the named templated policy, such as name:web.", separator=":", value_name="name:value"
)
TEMPLATE_FLAGS = (
    Flag(
        "templated-policy",
        STRINGS,
        "Templated policy to attach, such as builtin/dns.",
        value_name="name",
    ),
    Flag(
        "templated-policy-file",
        STRINGS,
        'File with blocks like TemplatedPolicy "builtin/node" {Name = "db1"}.',
        value_name="path",
    ),
    VARIABLE_FLAG,
)
TEMPLATE_UPDATE_FLAGS = (
    *(
        Flag(
            f"{verb}-{flag.name}",
            STRINGS,
            f"Like create's -{flag.name}, {what}.",
            value_name=flag.value_name,
        )
        for verb, what in (("append", "beside the present ones"), ("replace", "instead of the present ones"))
        for flag in TEMPLATE_FLAGS[:2]
    ),
    VARIABLE_FLAG,
)


def id_flag(kind: str) -> Flag:
    return Flag("id", STRING, f"ID of the {kind}, or a unique prefix of it.")


def description_flag(kind: str) -> Flag:
    return Flag("description", STRING, f"Human-readable description of the {kind}.", value_name="text")


def links(context: Context, client: Client, kind: str, prefix: str = "") -> list[dict[str, str]]:
    """Returns the ``ID`` and ``Name`` links to the policies or roles that the flags name.

    ``kind`` is "policy" or "role". ``prefix`` is put before the names of the flags, as in ``-append-policy-id``.
    """
    flags = context.flags
    ids = [{"ID": full_id(client, id_, LISTS[kind], kind)} for id_ in flags.strings(f"{prefix}{kind}-id")]
    return ids + [{"Name": name} for name in flags.strings(f"{prefix}{kind}-name")]


def service_identities(context: Context, flag: str = "service-identity") -> list[dict[str, Any]]:
    found = []
    for text in context.flags.strings(flag):
        name, *datacenters = text.split(":")
        if len(datacenters) > 1:
            raise CommandError(f'Malformed -{flag} argument: "{text}"')
        found.append({"ServiceName": name, "Datacenters": datacenters[0].split(",") if datacenters else None})
    return found


def node_identities(context: Context, flag: str = "node-identity") -> list[dict[str, Any]]:
    found = []
    for text in context.flags.strings(flag):
        name, *datacenter = text.split(":")
        if len(datacenter) != 1:
            raise CommandError(f'Malformed -{flag} argument: "{text}"')
        found.append({"NodeName": name, "Datacenter": datacenter[0]})
    return found


def templated_policies(
    context: Context, name_flag: str = "templated-policy", file_flag: str = "templated-policy-file"
) -> list[dict[str, Any]]:
    """Returns the templated policies that one flag names, with -var's variables, and those in another flag's files."""
    names, variables = context.flags.strings(name_flag), context.flags.pairs("var")
    if variables and len(names) != 1:
        raise CommandError(f"-var needs exactly one -{name_flag}. For several with variables, use -{file_flag}")
    if unknown := [name for name in variables if name.lower() != "name"]:
        raise CommandError(f"There is no variable {unknown[0]}. Write -var name:VALUE")
    given = [(name, variables) for name in names if name]
    given += [each for path in context.flags.strings(file_flag) for each in _templates_in_file(context, path)]
    return [
        {"TemplateName": template, **({"TemplateVariables": its_variables} if its_variables else {})}
        for template, its_variables in given
    ]


def updated_templated_policies(context: Context, present: list[Any] | None) -> list[Any]:
    """Returns the templated policies of a token or role after the flags of an update."""
    verbs = {name.partition("-")[0] for name in context.flags.given if "-templated-policy" in name}
    if len(verbs) > 1:
        raise CommandError("Either append templated policies, or replace them")
    verb = min(verbs, default="append")
    given = templated_policies(context, f"{verb}-templated-policy", f"{verb}-templated-policy-file")
    if verbs and not given:
        raise CommandError(f"-{verb}-templated-policy is empty, so nothing was changed")
    return added(present if verb == "append" else [], given)


def _templates_in_file(context: Context, path: str) -> list[tuple[str, Any]]:
    """Returns the name and the variables of each block ``TemplatedPolicy "NAME" { … }`` in an HCL or JSON file."""
    text = read_text(context, f"@{path}", "Error loading the templated policies")
    with failing(f"Error in {path}"):
        blocks = require_object(parse_json(text)) if text.lstrip().startswith("{") else parse_hcl(text)
    found = []
    for key, groups in blocks.items():
        for group in _as_list(groups):
            if key.replace("_", "").lower() != "templatedpolicy" or not isinstance(group, dict):
                raise CommandError(f'Error in {path}: it has {key}, and may only have TemplatedPolicy "NAME" {{ … }}')
            found += [(name, variables) for name, each in group.items() for variables in _as_list(each) or [{}]]
    if not found:
        raise CommandError(f'Error in {path}: it has no TemplatedPolicy "NAME" {{ … }}')
    return found


def _as_list(value: object) -> list[Any]:
    return value if isinstance(value, list) else [value]


def added(old: list[Any] | None, new: list[Any]) -> list[Any]:
    """Returns the old items, followed by the new items that are not already among them."""
    kept = list(old or [])
    return kept + [item for item in new if item not in kept]


def full_id(client: Client, given: str, path: str, what: str, field: str = "ID") -> str:
    """Expands an ID prefix, or the name of a built-in policy, to the full ID.

    A text as long as a UUID is returned unchecked. Otherwise the records at ``path`` are listed, and CommandError is
    raised if that fails, or unless exactly one record matches.
    """
    if len(given) == 36:
        return given
    with failing(f"Error determining {what} ID"):
        records = client.get(path).json_objects()
        found = [
            str(each[field])
            for each in records
            if each[field].startswith(given) or (each.get("Name") == given and each[field].startswith(RESERVED_PREFIX))
        ]
    if len(found) == 1:
        return found[0]
    if found:
        raise CommandError(f"Error determining {what} ID: {given} is the beginning of {len(found)} IDs")
    raise CommandError(f"Error determining {what} ID: No such {what} ID with prefix: {given}")


def json_body(value: object) -> bytes:
    return to_bytes(to_json(value, indent=None))
