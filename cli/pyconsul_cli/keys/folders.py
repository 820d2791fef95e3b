"""Validates the names of folders, and reads their keys without silently missing those that ACLs hide."""

from __future__ import annotations

from binascii import a2b_base64
from collections import namedtuple

from pyconsul.client.http.error_texts import is_missing_key
from pyconsul.client.http.errors import ClientError
from pyconsul.client.http.urls import folder_prefix
from pyconsul.codec.go_flags import BOOL, Flag
from pyconsul.codec.quote import quote
from pyconsul_cli.command import CommandError, Context, failing, to_bytes
from pyconsul_cli.hint_tools import lookup_client
from pyconsul_cli.output import to_json
from pyconsul_cli.terminal import one_line

TYPE_CHECKING = False
if TYPE_CHECKING:
    from pyconsul.client.http.client import Answer, Client, Query

ALLOW_PARTIAL = Flag("allow-partial", BOOL, "Go on with the keys that the token may read, if ACLs hide others.")

StoredKey = namedtuple("StoredKey", "value flags modify_index session")  # ``typing`` is slow to import.
"""A key's value in bytes, its flags, its modify index, and the session that locks it, if any."""


def folder_argument(name: str) -> str:
    """Returns a folder's name with a final slash. Raises CommandError if an unset variable may have shaped it."""
    try:
        return folder_prefix(name)
    except ValueError as error:
        raise CommandError(f"Error! {error}") from error


def read_folder(context: Context, client: Client, prefix: str) -> dict[str, StoredKey]:
    """Returns the keys that begin with ``prefix``. Raises CommandError if ACLs hide some, without -allow-partial."""
    response, keys = read_stored(client, prefix, [("recurse", "")])
    if response.is_filtered:
        problem = f"the token may not read all keys below {one_line(prefix)}"
    elif may_hide_from_anonymous(client, response, prefix):
        problem = f"keys below {one_line(prefix)} may be hidden, because no token was given"
    else:
        return keys
    if not context.flags.boolean("allow-partial"):
        raise CommandError(f"Error! {problem[0].upper()}{problem[1:]}. Use a token that has {rule_to_read(prefix)} and "
                           "is denied no key below it, or give -allow-partial")  # fmt: skip
    context.err(f"Warning: {problem}")
    return keys


def read_stored(client: Client, key: str, query: Query = ()) -> tuple[Answer, dict[str, StoredKey]]:
    """Reads a key, or with ``recurse`` a prefix, and returns the response and its keys. Raises CommandError."""
    with failing(f"Error reading {one_line(key)}"):
        response = client.request("GET", f"/v1/kv/{key}", query)
        pairs = [] if is_missing_key(response) else response.expect_ok().json_objects()
    return response, {
        each["Key"]: StoredKey(a2b_base64(each["Value"] or ""), each["Flags"], each["ModifyIndex"], each.get("Session"))
        for each in pairs
    }


def rule_to_read(prefix: str) -> str:
    return f'key_prefix {quote(prefix)} {{ policy = "read" }}'


def may_hide_from_anonymous(client: Client, listing: Answer, prefix: str) -> bool:
    """Whether a listing without a token may lack keys. Agents do not tell such a caller that they have filtered it.

    A client without a token can have the permission through the agent's default token or the anonymous token, so this
    asks the agent. If that request fails, the agent's default ACL policy decides.
    """
    default_policy = listing.headers.get("x-consul-default-acl-policy")
    if not default_policy or client.settings.token not in ("", "anonymous"):
        return False
    question = to_bytes(to_json([{"Resource": "key", "Segment": prefix, "Access": "read"}]))
    try:
        with lookup_client(client) as lookup:
            answers = lookup.request("POST", "/v1/internal/acl/authorize", body=question).expect_ok().json_objects()
    except ClientError:
        return default_policy != "allow"
    return not any(each.get("Allow") for each in answers)
