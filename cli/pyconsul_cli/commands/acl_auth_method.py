"""The ``pyconsul acl auth-method`` commands, which create, read, update, delete and list ACL auth methods."""

lazy from typing import Any

from pyconsul.codec.go_flags import DURATION, STRING, Flag
from pyconsul_cli.acl_flags import NO_MERGE_FLAG, OUTPUT_FLAGS, description_flag, json_body
from pyconsul_cli.acl_text import AUTH_METHODS
from pyconsul_cli.command import CliCommand, CommandError, Context, failing
from pyconsul_cli.inputs import read_text
lazy from pyconsul.client.http.client import Client
lazy from pyconsul.codec.json_text import parse_json, require_object

LIST = "/v1/acl/auth-methods"
PATH = "/v1/acl/auth-method"


def create(context: Context) -> int:
    flags = context.flags
    for name in ("type", "name"):
        if not flags.string(name):
            raise CommandError(f"Missing required '-{name}' flag", with_help=True)
    method = {"Name": flags.string("name"), "Type": flags.string("type"), **_fields_from_flags(context)}
    with failing("Failed to create new auth method"):
        AUTH_METHODS.show(context, context.client().put(PATH, (), json_body(method)).json_object())
    return 0


def read(context: Context) -> int:
    AUTH_METHODS.show(context, _existing(context, context.client()))
    return 0


def update(context: Context) -> int:
    client = context.client()
    old = _existing(context, client)
    base = {name: old[name] for name in ("Name", "Type")} if context.flags.boolean("no-merge") else old
    given = _fields_from_flags(context)
    if "Config" in given and "Config" in base:
        given["Config"] = {**(base["Config"] or {}), **given["Config"]}
    with failing(f'Error updating auth method "{old["Name"]}"'):
        body = json_body({**base, **given})
        AUTH_METHODS.show(context, client.put(f"{PATH}/{old['Name']}", (), body).json_object())
    return 0


def delete(context: Context) -> int:
    name = _name(context)
    with failing(f'Error deleting auth method "{name}"'):
        context.client().delete(f"{PATH}/{name}")
    context.out(f'Auth method "{name}" deleted successfully')
    return 0


def list_all(context: Context) -> int:
    with failing("Failed to retrieve the auth method list"):
        AUTH_METHODS.show_list(context, context.client().get(LIST).json_objects())
    return 0


def _name(context: Context) -> str:
    name = context.flags.string("name")
    if not name:
        raise CommandError("Must specify the -name parameter")
    return name


def _existing(context: Context, client: Client) -> dict[str, Any]:
    name = _name(context)
    with failing(f'Error reading auth method "{name}"'):
        response = client.request("GET", f"{PATH}/{name}")
        if response.status == 404:
            raise CommandError(f'Auth method not found with name "{name}"')
        return response.expect_ok().json_object()


def _fields_from_flags(context: Context) -> dict[str, Any]:
    flags = context.flags
    texts = {"DisplayName": "display-name", "Description": "description", "TokenLocality": "token-locality"}
    found: dict[str, Any] = {field: flags.string(flag) for field, flag in texts.items() if flags.string(flag)}
    if flags.integer("max-token-ttl"):
        found["MaxTokenTTL"] = flags.integer("max-token-ttl")
    config: dict[str, Any] = {}
    if text := flags.string("config"):
        text = read_text(context, text, "Error loading configuration file: Failed to read file")
        with failing("Error parsing JSON for auth method config"):
            config = require_object(parse_json(text))
    for field, flag in _KUBERNETES.items():
        if value := flags.string(flag):
            config[field] = read_text(context, value, f"Error loading -{flag}: Failed to read file").strip()
    return {**found, **({"Config": config} if config else {})}


_KUBERNETES = {
    "Host": "kubernetes-host",
    "CACert": "kubernetes-ca-cert",
    "ServiceAccountJWT": "kubernetes-service-account-jwt",
}
_NAME = Flag("name", STRING, "Name of the auth method; required.")
_CONTENT = (
    description_flag("auth method"),
    Flag("display-name", STRING, "Human-readable name of the auth method.", value_name="text"),
    Flag("config", STRING, "Configuration of the auth method: JSON, @FILE, or - for stdin.", value_name="json"),
    Flag(
        "max-token-ttl",
        DURATION,
        "Lifetime of the tokens that logins create. A shorter lifetime limits the use of a leaked token, but needs "
        "more logins. 0 is the same as omitting the flag: with create, the tokens never expire, and update keeps the "
        "present lifetime unless -no-merge is given.",
    ),
    Flag(
        "token-locality",
        STRING,
        "Where the tokens of logins are valid: local (this datacenter, the default) or global (all; only allowed in "
        "the primary datacenter).",
        value_name="locality",
    ),
    Flag("kubernetes-host", STRING, "URL of the Kubernetes API server, for the type kubernetes.", value_name="url"),
    Flag("kubernetes-ca-cert", STRING, "CA certificate of the Kubernetes API server: PEM or @FILE.", value_name="pem"),
    Flag(
        "kubernetes-service-account-jwt",
        STRING,
        "JWT of the service account with which the servers call the Kubernetes API to verify logins, or @FILE.",
        value_name="jwt",
    ),
)

COMMANDS = {
    "acl auth-method create": CliCommand(
        create,
        sets="CSN",
        flags=(
            Flag("type", STRING, "Type of the auth method: jwt or kubernetes; required."),
            _NAME,
            *_CONTENT,
            *OUTPUT_FLAGS,
        ),
        about="Creates an auth method, or replaces the one with this name. An auth method verifies the bearer tokens "
        "of an external identity provider, so that 'pyconsul login' can exchange them for ACL tokens.",
        examples=("acl auth-method create -type jwt -name ci -max-token-ttl 1h -config @ci.json",),
    ),
    "acl auth-method read": CliCommand(
        read,
        sets="CSN",
        flags=(_NAME, *OUTPUT_FLAGS),
        about="Shows an ACL auth method with its configuration.",
        examples=("acl auth-method read -name ci",),
    ),
    "acl auth-method update": CliCommand(
        update,
        sets="CSN",
        flags=(_NAME, *_CONTENT, NO_MERGE_FLAG, *OUTPUT_FLAGS),
        about="Updates an ACL auth method. Unless -no-merge is given, fields that no flag sets keep their values, and "
        "so do the top-level keys of the configuration that -config omits.",
        examples=("acl auth-method update -name ci -max-token-ttl 30m",),
    ),
    "acl auth-method delete": CliCommand(
        delete,
        sets="CSN",
        flags=(_NAME,),
        about="Deletes an ACL auth method, its binding rules, and all tokens that were created by logging in with it.",
        examples=("acl auth-method delete -name ci",),
    ),
    "acl auth-method list": CliCommand(
        list_all,
        sets="CSN",
        flags=OUTPUT_FLAGS,
        about="Lists all ACL auth methods.",
        examples=("acl auth-method list",),
    ),
}
