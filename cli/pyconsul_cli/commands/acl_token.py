"""The ``pyconsul acl token`` commands, which create, read, update, clone, delete and list ACL tokens."""

lazy from typing import Any

from pyconsul.codec.go_flags import BOOL, DURATION, STRING, STRINGS, Flag
from pyconsul_cli.acl_flags import (
    IDENTITY_FLAGS,
    OUTPUT_FLAGS,
    POLICY_FLAGS,
    ROLE_FLAGS,
    TEMPLATE_FLAGS,
    TEMPLATE_UPDATE_FLAGS,
    added,
    description_flag,
    full_id,
    json_body,
    links,
    node_identities,
    service_identities,
    templated_policies,
    updated_templated_policies,
)
from pyconsul_cli.acl_text import TOKENS
from pyconsul_cli.command import FORMAT_FLAG, CliCommand, CommandError, Context, failing
from pyconsul_cli.terminal import one_line
lazy from pyconsul.acl.resolver import ANONYMOUS_ID
lazy from pyconsul.client.http.client import Client

LIST = "/v1/acl/tokens"
PATH = "/v1/acl/token"
USE_ACCESSOR = "Use the -accessor-id parameter to specify token by Accessor ID"


def create(context: Context) -> int:
    client, flags = context.client(), context.flags
    grants = _grants(context, client)
    if templated := templated_policies(context):  # Older servers refuse even an empty list.
        grants["TemplatedPolicies"] = templated
    if not any(grants.values()):
        raise CommandError(
            "Cannot create a token without specifying -policy-name, -policy-id, -role-name, -role-id, "
            "-service-identity, or -node-identity at least once"
        )
    token = {
        "AccessorID": flags.string("accessor"),
        "SecretID": flags.string("secret"),
        "Description": flags.string("description"),
        "Local": flags.boolean("local"),
        "ExpirationTTL": flags.integer("expires-ttl"),
        **grants,
    }
    with failing("Failed to create new token"):
        TOKENS.show(context, client.put(PATH, (), json_body(token)).json_object())
    return 0


def read(context: Context) -> int:
    client = context.client()
    if context.flags.boolean("self"):
        accessor, what = "self", "self"
    else:
        accessor = what = _accessor(context, client, USE_ACCESSOR, "Must specify the -accessor-id parameter")
    expanded = context.flags.boolean("expanded")
    with failing(f'Error reading token "{what}"'):
        token = client.get(f"{PATH}/{accessor}", [("expanded", "true")] if expanded else ()).json_object()
    if expanded and not context.wants_json():
        context.out(_expanded(token))
    else:
        TOKENS.show(context, token)
    return 0


def update(context: Context) -> int:
    client, flags = context.client(), context.flags
    accessor = _accessor(
        context, client, USE_ACCESSOR, "Cannot update a token without specifying the -accessor-id parameter"
    )
    with failing(f'Error reading token "{accessor}"'):
        token = client.get(f"{PATH}/{accessor}").json_object()
    if flags.string("description"):
        token["Description"] = flags.string("description")
    more = _grants(context, client, "append-")
    for field, new in _grants(context, client).items():
        old_flag = _MERGE_FLAGS.get(field)
        if old_flag and flags.boolean(f"merge-{old_flag}"):
            context.err(_merge_deprecation(old_flag))
            more[field] += new
        elif new:
            token[field] = new
    for field, new in more.items():
        token[field] = added(token.get(field), new)
    if templated := updated_templated_policies(context, token.get("TemplatedPolicies")):
        token["TemplatedPolicies"] = templated
    with failing(f"Failed to update token {accessor}"):
        TOKENS.show(context, client.put(f"{PATH}/{accessor}", (), json_body(token)).json_object())
    return 0


def clone(context: Context) -> int:
    client = context.client()
    accessor = _accessor(
        context, client, USE_ACCESSOR, "Cannot update a token without specifying the -accessor-id parameter"
    )
    with failing("Error cloning token"):
        body = json_body({"Description": context.flags.string("description")})
        TOKENS.show(context, client.put(f"{PATH}/{accessor}/clone", (), body).json_object())
    return 0


def delete(context: Context) -> int:
    client = context.client()
    accessor = _accessor(context, client, f"{USE_ACCESSOR}.", "Must specify the -accessor-id parameter")
    with failing(f'Error deleting token "{accessor}"'):
        client.delete(f"{PATH}/{accessor}")
    context.out(f'Token "{accessor}" deleted successfully')
    return 0


def list_all(context: Context) -> int:
    with failing("Failed to retrieve the token list"):
        TOKENS.show_list(context, context.client().get(LIST).json_objects())
    return 0


def _accessor(context: Context, client: Client, use_accessor: str, missing: str) -> str:
    """Returns the token's full accessor ID, from -accessor-id or the deprecated -id.

    An ID prefix or the word ``anonymous`` is expanded. ``use_accessor`` is the warning to print for -id, and
    ``missing`` is the error message if neither flag is given.
    """
    given = context.flags.string("accessor-id")
    if not given and context.flags.string("id"):
        context.err(use_accessor)
        given = context.flags.string("id")
    if not given:
        raise CommandError(missing)
    if given == "anonymous":
        return ANONYMOUS_ID
    return full_id(client, given, LIST, "token", "AccessorID")


def _grants(context: Context, client: Client, prefix: str = "") -> dict[str, list[Any]]:
    return {
        "Policies": links(context, client, "policy", prefix),
        "Roles": links(context, client, "role", prefix),
        "ServiceIdentities": service_identities(context, f"{prefix}service-identity"),
        "NodeIdentities": node_identities(context, f"{prefix}node-identity"),
    }


_MERGE_FLAGS = {
    "Policies": "policies",
    "Roles": "roles",
    "ServiceIdentities": "service-identities",
    "NodeIdentities": "node-identities",
}


def _merge_deprecation(what: str) -> str:
    new = {"policies": "policy", "roles": "role"}.get(what)
    use = f"`append-{new}-name` or `append-{new}-id`" if new else f"`append-{what.removesuffix('ies')}y`"
    return f"merge-{what} is deprecated and will be removed in a future Consul version. Use {use} instead."


def _expanded(token: dict[str, Any]) -> str:
    """Formats a token with the rules of all its policies, followed by the agent's default policy and down policy."""
    policies = {policy["ID"]: policy for policy in token.get("ExpandedPolicies") or ()}
    roles = {role["ID"]: role for role in token.get("ExpandedRoles") or ()}
    lines = [TOKENS.text({name: value for name, value in token.items() if name not in ("Policies", "Roles")})]
    lines += _policies(token, policies, "")
    lines += ["Roles:\n"] if token.get("Roles") else []
    for role in (roles[link["ID"]] for link in token.get("Roles") or () if link["ID"] in roles):
        description = one_line(role["Description"])
        lines.append(f"\tRole Name: {role['Name']}\n\t\tID: {role['ID']}\n\t\tDescription: {description}\n")
        lines += _policies(role, policies, "\t\t")
    lines.append(f"Where no rule says anything: {token.get('AgentACLDefaultPolicy', '')}\n")
    lines.append(f"While no server can be asked: {token.get('AgentACLDownPolicy', '')}\n")
    return "".join(lines)


def _policies(holder: dict[str, Any], policies: dict[str, Any], indent: str) -> list[str]:
    found = [policies[link["ID"]] for link in holder.get("Policies") or () if link["ID"] in policies]
    return [f"{indent}Policies:\n", *(_policy(policy, f"{indent}\t") for policy in found)] if found else []


def _policy(policy: dict[str, Any], indent: str) -> str:
    rules = "\n".join(f"{indent}\t\t{line}" for line in policy["Rules"].split("\n"))
    return (
        f"{indent}Policy Name: {policy['Name']}\n{indent}\tID: {policy['ID']}\n"
        f"{indent}\tDescription: {one_line(policy['Description'])}\n{indent}\tRules:\n{rules}\n\n"
    )


def _appending(flags: tuple[Flag, ...]) -> tuple[Flag, ...]:
    return tuple(
        Flag(
            f"append-{flag.name}",
            STRINGS,
            f"Like -{flag.name}, but keeps what is already attached.",
            value_name=flag.value_name,
        )
        for flag in flags
    )


_ACCESSOR = (
    Flag(
        "accessor-id",
        STRING,
        "Accessor ID of the token, a unique prefix, or the word 'anonymous'.",
        value_name="id",
    ),
    Flag("id", STRING, "Deprecated name of -accessor-id."),
)
_GRANTS = (*POLICY_FLAGS, *ROLE_FLAGS, *IDENTITY_FLAGS)

COMMANDS = {
    "acl token create": CliCommand(
        create,
        sets="CSN",
        flags=(
            description_flag("token"),
            *_GRANTS,
            *TEMPLATE_FLAGS,
            Flag("accessor", STRING, "Accessor ID of the new token, a UUID; random by default.", value_name="uuid"),
            Flag("secret", STRING, "Secret ID of the new token, a UUID; random by default.", value_name="uuid"),
            Flag("local", BOOL, "Create a local token, which is valid only in this datacenter."),
            Flag(
                "expires-ttl",
                DURATION,
                "Time after which the token expires: at least 1m, and it cannot be extended later. With 0, the "
                "default, the token never expires.",
            ),
            *OUTPUT_FLAGS,
        ),
        about="Creates an ACL token and prints it. The token needs at least one policy, role or identity.\n\n"
        "A token has two IDs. Requests that carry the secret ID get the token's permissions. The accessor ID only "
        "names the token, for example in 'acl token delete', and grants nothing.\n\n"
        "An identity is a ready-made policy. A service identity may write its service and its sidecar proxy, and read "
        "all services and nodes. A node identity may write its node, and read all services.",
        examples=("acl token create -description app -policy-name app",),
    ),
    "acl token read": CliCommand(
        read,
        sets="CSN",
        flags=(
            *_ACCESSOR,
            Flag("self", BOOL, "Show the token that this command sends, instead of one named by -accessor-id."),
            Flag(
                "expanded",
                BOOL,
                "Also show the rules of the token's policies and roles, and the agent's settings acl.default_policy "
                "and acl.down_policy.",
            ),
            *OUTPUT_FLAGS,
        ),
        about="Shows an ACL token with its policies, roles and identities.",
        examples=("acl token read -self",),
    ),
    "acl token update": CliCommand(
        update,
        sets="CSN",
        flags=(
            *_ACCESSOR,
            description_flag("token"),
            *_GRANTS,
            *_appending(_GRANTS),
            *TEMPLATE_UPDATE_FLAGS,
            *(
                Flag(f"merge-{what}", BOOL, f"Deprecated: add the given {what.replace('-', ' ')} to the present ones.")
                for what in _MERGE_FLAGS.values()
            ),
            *OUTPUT_FLAGS,
        ),
        about="Updates an ACL token. A flag for policies, such as -policy-name, replaces all of the token's policies. "
        "The flags for roles and identities work the same way. The -append flags add instead.",
        examples=("acl token update -accessor-id 6a1253d2 -append-policy-name operators",),
    ),
    "acl token clone": CliCommand(
        clone,
        sets="CSN",
        flags=(*_ACCESSOR, description_flag("token"), FORMAT_FLAG),
        about="Creates an ACL token with the permissions of an existing one, but with a new accessor ID and secret ID.",
        examples=("acl token clone -accessor-id 6a1253d2 -description 'another app'",),
    ),
    "acl token delete": CliCommand(
        delete,
        sets="CSN",
        flags=_ACCESSOR,
        about="Deletes an ACL token. The servers refuse it at once, but client agents and other datacenters that have "
        "cached it may accept it until their cache expires, after acl.token_ttl (30 s by default).",
        examples=("acl token delete -accessor-id 6a1253d2",),
    ),
    "acl token list": CliCommand(
        list_all,
        sets="CSN",
        flags=OUTPUT_FLAGS,
        about="Lists all ACL tokens that have not expired.",
        examples=("acl token list",),
    ),
}
