"""Flags and look-ups that the commands for tokens, policies and roles share."""

lazy from typing import Any

from pyconsul.codec.go_flags import BOOL, STRING, STRINGS, Flag
from pyconsul_cli.command import FORMAT_FLAG, CommandError, Context, failing, to_bytes
from pyconsul_cli.output import to_json
lazy from pyconsul.acl.builtin import RESERVED_PREFIX
lazy from pyconsul.client.http.client import Client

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
