"""The ``pyconsul kv import`` command, which writes the JSON output of ``kv export`` into the KV store."""

import os
lazy import re
lazy from base64 import b64encode
lazy from collections.abc import Iterator

from pyconsul.client.http.urls import clean_path
from pyconsul.codec.base64 import decode_base64
from pyconsul.codec.go_flags import STRING, Flag
from pyconsul.codec.utf8 import valid_text
from pyconsul.errors import ConfigError
from pyconsul_cli.command import CliCommand, CommandError, Context, TooManyArgumentsError, failing
from pyconsul_cli.hint_tools import command_line
from pyconsul_cli.inputs import TEXT_LIMIT, InputLimit, read_text
from pyconsul_cli.keys.import_writes import ImportedKey, may_be_refused_by_put, needs_several_transactions, write_keys
from pyconsul_cli.keys.undo_offer import UndoOffer, covering_names
from pyconsul_cli.progress import ProgressLine
lazy from pyconsul.codec.json_text import parse_json

UINT64_MAX = (1 << 64) - 1
TYPED_BYTES_MAX = 18
"""The size up to which a decoded value is checked for having been plain text instead of base64.

This corresponds to 24 characters in the export.
"""
TYPED = "([A-Z]?[a-z]*|[A-Z]*)[0-9]*|[0-9]+[a-z]*"
_FIELDS = ("key", "flags", "value", "namespace", "partition")
_SCOPES = {"namespace": "ns", "partition": "partition"}
"""The export fields of Consul Enterprise, mapped to their query parameters, which pyconsul's agents reject."""
EXPECTED = '\tan export is a list of objects, with values in base64: [{"key": "a", "flags": 0, "value": "eA=="}]'
EXPORT_LIMIT = InputLimit(2 << 30, "Export and import the keys by folders")
"""The limit for an export, which is that of about ten million keys of 100 bytes.

An import takes up to five times the size of its input in memory. So input that is no export has a lower limit.
"""
NO_EXPORT_LIMIT = TEXT_LIMIT._replace(remedy="It does not begin like an export. Give the output of kv export")
_START_OF_EXPORT = rb'(?is)[\xef\xbb\xbf\xfe\xff]*\s*\[\s*\{.*?"(key|value)"\s*:'
"""A byte order mark, if any, and then a list of objects with a field of an export."""


def import_(context: Context) -> int:
    if not context.args:
        raise CommandError("Error! Missing DATA argument")
    if len(context.args) > 1:
        raise TooManyArgumentsError(f"Error! Too many arguments (expected 1, got {len(context.args)})")
    if not context.args[0]:
        raise CommandError("Error! Empty DATA argument")
    try:
        entries = _entries(read_text(context, context.args[0], "Error! Failed to read file", _limit_for))
    except CommandError as error:
        if os.path.isfile(context.args[0]):
            error.hint = f"To read a file:\n{command_line(context, [], [f'@{context.args[0]}'])}"
        raise
    for key, text in _plain_texts(entries):
        context.err(f'Warning: the value of {key}, "{text}", was read as base64. If it is plain text, encode it first')
    prefix = context.flags.string("prefix")
    folder = f"{prefix}/" if prefix else ""
    entries = [ImportedKey(clean_path(folder + key), value, flags, scope) for key, value, flags, scope in entries]
    for key in _overwritten(entries):
        context.err(f"Warning: {key} is there several times with different values, and the last one counts")
    client = context.client()
    offer = None
    if needs_several_transactions(entries):
        keys = (each.key for each in entries if not may_be_refused_by_put(each))
        offer = UndoOffer(context, client, covering_names(keys))
    done = 0
    try:
        with ProgressLine(context.io.stderr) as progress:
            for written in write_keys(client, entries):
                done += len(written)
                context.lines(f"Imported: {entry.key}" for entry in written)
                if not context.io.stdout.isatty():  # on a terminal, the list of keys shows the progress
                    progress(f"{done} of {len(entries)} keys")
    finally:
        if offer and done:
            offer.print(context.err, are_guessed=True)
    return 0


def _limit_for(start: bytes) -> InputLimit:
    """Returns the limit for the input that begins with these bytes, which may be UTF-16."""
    return EXPORT_LIMIT if re.match(_START_OF_EXPORT, start.replace(b"\0", b"")) else NO_EXPORT_LIMIT


def _entries(document: str) -> list[ImportedKey]:
    """Parses a whole export, so that malformed data is found before any key is written.

    Raises CommandError for malformed data, worded like the errors of Go's JSON decoder.
    """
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
    """Parses one entry of an export. Raises CommandError if it is malformed.

    ``number`` is the entry's position, counted from 1, for error messages.
    """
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
        texts[name] = valid_text(text or "")
    if "value" not in fields and (unknown := [name for name in item if name.lower() not in _FIELDS]):
        raise _unmarshal_error(f'entry {number} ({texts["key"]}) has no "value", but "{unknown[0]}"\n{EXPECTED}')
    if fields.get("expires") or fields.get("ttl"):  # A response of the HTTP API is read like an export.
        raise CommandError(f"Error! Entry {number} ({texts['key']}) has a TTL, which it would lose. Remove that entry")
    with failing(f"Error base 64 decoding value for key {texts['key']}"):
        content = decode_base64(texts["value"])
    scope = tuple([(parameter, texts[name]) for name, parameter in _SCOPES.items() if texts[name]])
    return ImportedKey(texts["key"], content, _flags(fields.get("flags")), scope)


def _flags(value: object) -> int:
    """Returns an entry's ``flags``, or 0 if there are none. Raises CommandError unless the value is a uint64."""
    if value is None:
        return 0
    if isinstance(value, int) and not isinstance(value, bool) and 0 <= value <= UINT64_MAX:
        return value
    shown = f"number {value}" if isinstance(value, int | float) and not isinstance(value, bool) else _kind(value)
    raise _unmarshal_error(f"json: cannot unmarshal {shown} into Go struct field Entry.flags of type uint64")


def _overwritten(entries: list[ImportedKey]) -> list[str]:
    """Returns the keys that occur more than once, with different contents, in the same namespace and partition."""
    found: dict[tuple[object, ...], ImportedKey] = {}
    lost = {}
    for entry in entries:
        if found.setdefault((entry.key, entry.scope), entry) != entry:
            lost[entry.key] = True
    return list(lost)


def _plain_texts(entries: list[ImportedKey]) -> Iterator[tuple[str, str]]:
    """Yields the key and the original text of each entry whose value was probably not meant as base64.

    Such a text looks typed by hand, like 8080 or user1234, and decodes to binary data.
    """
    typed = re.compile(TYPED)
    for entry in entries:
        if len(entry.value) <= TYPED_BYTES_MAX:
            text = b64encode(entry.value).decode()
            if typed.fullmatch(text) and not _is_text(entry.value):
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
    "kv import": CliCommand(
        import_,
        usage="DATA",
        sets="CSN",
        flags=(Flag("prefix", STRING, "Folder to import into: each key is written as PREFIX/KEY."),),
        about="Imports the keys that 'kv export' printed, and overwrites existing keys of the same names. DATA is the "
        "JSON itself, @FILE to read it from a file, or - to read it from stdin. The import is not atomic: it stops at "
        "the first error, and the keys written until then stay. It writes up to 128 keys in one transaction, so these "
        "keys share an index. If the response to a transaction is lost, the error says which keys may have been "
        "written. After several transactions, the command prints the 'kv undo' that takes all of them back.",
        examples=("kv import @app.json", "kv export app/ | pyconsul kv import -prefix=copy -"),
    ),
}
