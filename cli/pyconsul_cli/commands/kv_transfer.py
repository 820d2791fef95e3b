"""``pyconsul kv export`` and ``pyconsul kv import``."""

from __future__ import annotations

import os
from typing import NamedTuple

from pyconsul.client.http.errors import ClientError
from pyconsul.client.http.urls import clean_path
from pyconsul.codec.base64 import decode_base64
from pyconsul.codec.go_flags import STRING, Flag
from pyconsul.codec.quote import quote
from pyconsul.errors import ConfigError
from pyconsul_cli.command import CliCommand, CommandError, Context, TooManyArgumentsError, failing, to_bytes
from pyconsul_cli.commands.kv_get import one_key_argument
from pyconsul_cli.hint_tools import command_line, lookup_client
from pyconsul_cli.inputs import path_to_write, read_text
from pyconsul_cli.progress import ProgressLine

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator
    from typing import Any

    from pyconsul.client.http.client import Answer, Client


class ImportedKey(NamedTuple):
    """``query``: what is sent with the value."""

    key: str
    query: list[tuple[str, str]]
    value: bytes


UINT64_MAX = (1 << 64) - 1
TYPED_MAX = 24
"""The longest value that is checked for being plain text instead of base64."""
TYPED = "([A-Z]?[a-z]*|[A-Z]*)[0-9]*|[0-9]+[a-z]*"
_FIELDS = ("key", "flags", "value", "namespace", "partition")
_SCOPES = {"namespace": "ns", "partition": "partition"}
"""Fields of Consul Enterprise, with their query parameters, which the agent rejects."""
EXPECTED = '\tan export is a list of objects, with values in base64: [{"key": "a", "flags": 0, "value": "eA=="}]'


def export(context: Context) -> int:
    """Only the output is held in memory. It is printed when it is complete, so an error leaves no partial export."""
    from pyconsul.client.http.json_lists import json_objects_in
    from pyconsul_cli.output import to_json

    output: list[bytes] = []

    def render(chunks: Iterator[bytes]) -> None:
        for entries in filter(None, json_objects_in(chunks)):
            items = to_json([_exported(entry) for entry in entries], indent="\t").removeprefix("[").removesuffix("\n]")
            output.append(to_bytes(("," if output else "[") + items))

    prefix = one_key_argument(context)
    client = context.client()
    with failing("Error querying Consul agent"):
        response = client.request("GET", f"/v1/kv/{prefix}", [("recurse", "")], sink=render)
        if response.status != 404:
            response.expect_ok()
    for part in output:
        context.write(part)
    context.out("\n]" if output else "[]")
    if warning := _hidden_keys_warning(client, response, prefix):
        context.err(warning)
    return 0


def _hidden_keys_warning(client: Client, response: Answer, prefix: str) -> str:
    """A warning if ACLs have left keys out of the export, or may have; otherwise empty."""
    needs = f'key_prefix {quote(prefix)} {{ policy = "read" }}'
    if response.headers.get("x-consul-results-filtered-by-acls") == "true":
        return (
            "Warning: the export lacks keys that the token may not read. Export a longer prefix, or use a token that "
            f"has {needs} and is denied no key below it"
        )
    # Agents do not tell an anonymous caller that they have filtered a response.
    default_policy = response.headers.get("x-consul-default-acl-policy")
    if default_policy and client.settings.token in ("", "anonymous") and not _may_read(client, prefix, default_policy):
        return (
            "Warning: the export may lack keys, because it was made without a token. Give one that has "
            f"{needs}, by -token or CONSUL_HTTP_TOKEN"
        )
    return ""


def _may_read(client: Client, prefix: str, default_policy: str) -> bool:
    """Whether the caller may read the prefix. Without a token, it may by the agent's default or the anonymous token.

    If the agent does not answer that, its default policy decides.
    """
    from pyconsul_cli.output import to_json

    question = to_bytes(to_json([{"Resource": "key", "Segment": prefix, "Access": "read"}]))
    try:
        with lookup_client(client) as lookup:
            answers = lookup.request("POST", "/v1/internal/acl/authorize", body=question).expect_ok().json_objects()
    except ClientError:
        return default_policy == "allow"
    return any(each.get("Allow") for each in answers)


def _exported(entry: dict[str, Any]) -> dict[str, Any]:
    fields = {"key": entry.get("Key", ""), "flags": entry.get("Flags", 0), "value": entry.get("Value") or ""}
    if entry.get("Namespace"):
        fields["namespace"] = entry["Namespace"]
    return fields


def import_(context: Context) -> int:
    if not context.args:
        raise CommandError("Error! Missing DATA argument")
    if len(context.args) > 1:
        raise TooManyArgumentsError(f"Error! Too many arguments (expected 1, got {len(context.args)})")
    if not context.args[0]:
        raise CommandError("Error! Empty DATA argument")
    try:
        entries = _entries(read_text(context, context.args[0], "Error! Failed to read file"))
    except CommandError as error:
        if os.path.isfile(context.args[0]):
            error.hint = f"To read a file:\n{command_line(context, [], [f'@{context.args[0]}'])}"
        raise
    for key, text in _plain_texts(entries):
        context.err(f'Warning: the value of {key}, "{text}", was read as base64. If it is plain text, encode it first')
    prefix = context.flags.string("prefix")
    written = [(clean_path(f"{prefix}/{entry.key}" if prefix else entry.key), entry) for entry in entries]
    for key in _overwritten(written):
        context.err(f"Warning: {key} is there several times with different values, and the last one counts")
    client = context.client()
    with ProgressLine(context.io.stderr) as progress:
        for done, (key, entry) in enumerate(written, 1):
            with failing(f"Error! Failed writing data for key {key}"):
                client.put(path_to_write(key), entry.query, entry.value)
            context.lines([f"Imported: {key}"])
            if not context.io.stdout.isatty():  # on a terminal, the list of keys shows the progress
                progress(f"{done} of {len(entries)} keys")
    return 0


def _entries(document: str) -> list[ImportedKey]:
    """Parses all entries before any is written. Raises CommandError with Go's messages for malformed data."""
    from pyconsul.codec.json_text import parse_json

    try:
        found = parse_json(document)
    except ConfigError as error:
        expected = "" if document.lstrip().startswith("[") else f"\n{EXPECTED}"
        raise _unmarshal_error(f"{error}{expected}") from error
    if found is None:
        return []
    if not isinstance(found, list):
        raise _unmarshal_error(
            f"json: cannot unmarshal {_kind(found)} into Go value of type []*impexp.Entry\n{EXPECTED}"
        )
    return [_entry(item, number) for number, item in enumerate(found, 1)]


def _unmarshal_error(reason: str) -> CommandError:
    return CommandError(f"Cannot unmarshal data: {reason}")


def _entry(item: object, number: int) -> ImportedKey:
    """Raises CommandError. ``number``: counted from 1."""
    if not isinstance(item, dict):
        raise _unmarshal_error(f"json: cannot unmarshal {_kind(item)} into Go value of type impexp.Entry\n{EXPECTED}")
    fields = {name.lower(): value for name, value in item.items()}
    texts = {}
    for name in ("key", "value", *_SCOPES):
        text = fields.get(name)
        if text is not None and not isinstance(text, str):
            raise _unmarshal_error(
                f"json: cannot unmarshal {_kind(text)} into Go struct field Entry.{name} of type string"
            )
        texts[name] = text or ""
    unknown = [name for name in item if name.lower() not in _FIELDS]
    if "value" not in fields and unknown:
        raise _unmarshal_error(f'entry {number} ({texts["key"]}) has no "value", but "{unknown[0]}"\n{EXPECTED}')
    with failing(f"Error base 64 decoding value for key {texts['key']}"):
        content = decode_base64(texts["value"])
    flags = _flags(fields.get("flags"))
    query = [("flags", str(flags))] if flags else []
    query += [(parameter, texts[name]) for name, parameter in _SCOPES.items() if texts[name]]
    return ImportedKey(texts["key"], query, content)


def _flags(value: object) -> int:
    """Raises CommandError."""
    if value is None:
        return 0
    if isinstance(value, int) and not isinstance(value, bool) and 0 <= value <= UINT64_MAX:
        return value
    shown = f"number {value}" if isinstance(value, int | float) and not isinstance(value, bool) else _kind(value)
    raise _unmarshal_error(f"json: cannot unmarshal {shown} into Go struct field Entry.flags of type uint64")


def _overwritten(written: list[tuple[str, ImportedKey]]) -> list[str]:
    """Keys that occur again with a different value. Each namespace and partition has its own keys."""
    found: dict[tuple[object, ...], ImportedKey] = {}
    lost = {}
    for key, entry in written:
        scoped_key = (key, *(pair for pair in entry.query if pair[0] != "flags"))
        if found.setdefault(scoped_key, entry)[1:] != entry[1:]:
            lost[key] = True
    return list(lost)


def _plain_texts(entries: list[ImportedKey]) -> Iterator[tuple[str, str]]:
    """Keys whose values look like plain text, such as 8080 or user1234, and decode from base64 to binary data."""
    import re
    from base64 import b64encode

    typed = re.compile(TYPED)
    for entry in entries:
        text = b64encode(entry.value).decode()
        if len(text) <= TYPED_MAX and typed.fullmatch(text) and not _is_text(entry.value):
            yield entry.key, text


def _is_text(value: bytes) -> bool:
    try:
        return "".join(value.decode().split()).isprintable()
    except UnicodeDecodeError:
        return False


def _kind(value: object) -> str:
    if isinstance(value, bool):
        return "bool"
    if isinstance(value, int | float):
        return "number"
    return "string" if isinstance(value, str) else "array" if isinstance(value, list) else "object"


COMMANDS = {
    "kv export": CliCommand(
        export,
        usage="[PREFIX]",
        sets="CSN",
        about="Prints all keys that begin with PREFIX, or the whole KV store, as JSON that 'kv import' reads. The "
        "values are in base64. Keys that the token may not read are left out, with a warning on stderr and exit code "
        "0. Without a token, agents do not tell whether they have left out keys: the warning then appears only if "
        "PREFIX itself is not readable.",
        examples=("kv export app/ > app.json",),
    ),
    "kv import": CliCommand(
        import_,
        usage="DATA",
        sets="CSN",
        flags=(Flag("prefix", STRING, "Folder to import into: each key is written as PREFIX/KEY."),),
        about="Imports the keys that 'kv export' printed, and overwrites existing keys of the same names. DATA is the "
        "JSON itself, @FILE to read it from a file, or - to read it from stdin. The import is not atomic: it stops at "
        "the first error, and the keys written until then stay.",
        examples=("kv import @app.json", "kv export app/ | pyconsul kv import -prefix=copy -"),
    ),
}
