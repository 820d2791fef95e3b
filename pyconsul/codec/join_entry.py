"""Parses and redacts the entries of ``retry_join`` that say how to discover addresses.

Such an entry is either ``provider=aws tag_key=a …``, as in go-discover, or ``exec=…``. Both may contain secrets.
"""

import re

from pyconsul.codec.quote import quote
from pyconsul.errors import DecodeError

EXEC = "exec="
HIDDEN = "hidden"

PUBLIC_KEYS = frozenset({
    "addr_type", "address_type", "credentials_file", "ecs_cluster", "ecs_family", "endpoint", "field_selector",
    "host_network", "kubeconfig", "label_selector", "namespace", "project_name", "provider", "region", "service",
    "tag_name", "tag_value", "zone_pattern",
})  # fmt: skip
"""The keys of a ``provider=`` entry whose values may be shown. All other values are treated as secrets."""

_WHITESPACE = "\t\n\v\f\r \x85\xa0\u1680\u2028\u2029\u202f\u205f\u3000" + "".join(map(chr, range(0x2000, 0x200B)))
_TOKEN = re.compile(r' *+(?:(=)|"((?:[^"\\]++|\\.)*+)("|\\?)|([^ =]+))', re.S)
_ESCAPE = re.compile(
    rb'\\(?:([abfnrtv\\"])|x([0-9a-fA-F]{2})|([0-3][0-7]{2})|u([0-9a-fA-F]{4})|U([0-9a-fA-F]{8}))|[\\\n]'
)
_SHORT = dict(zip(b'abfnrtv\\"', b'\a\b\f\n\r\t\v\\"', strict=True))


def is_lookup(entry: str) -> bool:
    """Returns whether a ``retry_join`` entry describes how to discover addresses, rather than being an address.

    Any ``=`` before the first template counts, since no address has one. So a mistyped entry, with its secrets, is
    neither logged nor sent to DNS as a host name.
    """
    return "provider=" in entry or "=" in entry.partition("{{")[0]


def command_of(entry: str) -> str | None:
    """Returns the command of an ``exec=`` entry, or None for any other entry."""
    key, equals, command = entry.partition("=")
    return command.strip() if key.strip() + equals == EXEC else None


def parse_pairs(entry: str) -> dict[str, str]:
    """Parses the ``key=value`` pairs of a ``provider=`` entry.

    Raises DecodeError with go-discover's message, but without any text that may be part of a secret.
    """
    pairs: dict[str, str] = {}
    tokens = _TOKEN.finditer(entry.strip(_WHITESPACE))
    name = key = ""
    for token in tokens:
        if token[1]:
            remedy = f'enclosing double-quote needed {name}="value-with-=-symbol"'
            raise DecodeError(f"{name}: - equals in key's value, {remedy}")
        # If the previous value is a secret with an unquoted space, this token may be the rest of that secret.
        after_secret = bool(pairs) and key not in PUBLIC_KEYS
        key = _text(token, f"{name}: error with key=value pair")
        name = _shown_key(key)
        suspect = HIDDEN if after_secret and key not in PUBLIC_KEYS else name
        if key in pairs:
            raise DecodeError(f"{name}: duplicate key")
        equals, value = next(tokens, None), next(tokens, None)
        if equals is None or not equals[1]:
            raise DecodeError(f"{suspect}: missing '='")
        if value is None or value[1]:
            raise DecodeError(f"{suspect}: missing value")
        pairs[key] = _text(value, f"{name}:")
    return pairs


def _text(token: re.Match[str], error_prefix: str) -> str:
    _, quoted, end, plain = token.groups()
    if plain is not None:
        return plain.strip(_WHITESPACE)
    if end != '"':
        raise DecodeError(f"{error_prefix} {'unterminated escape sequence' if end else 'unbalanced quotes'}")
    try:
        return _ESCAPE.sub(_unescape, quoted.encode(errors="surrogateescape")).decode(errors="surrogateescape")
    except ValueError, OverflowError:
        raise DecodeError(f"{error_prefix} invalid syntax") from None


def _unescape(escape: re.Match[bytes]) -> bytes:
    """Decodes an escape sequence of a Go string. Raises ValueError or OverflowError if it is invalid."""
    short, hexadecimal, octal, narrow, wide = escape.groups()
    if short:
        return bytes([_SHORT[short[0]]])
    if hexadecimal or octal:
        return bytes([int(hexadecimal, 16) if hexadecimal else int(octal, 8)])
    if narrow or wide:
        return chr(int(narrow or wide, 16)).encode()
    raise ValueError("a line break, or an unknown escape")


def provider_of(entry: str) -> str:
    """Returns the provider's name for messages, even from a malformed entry, or "hidden" if none is recognised."""
    found = re.search(r'provider *= *("?)([\w-]{1,24})\1(?!\S)', entry)
    return found[2] if found else HIDDEN


def program_of(command: str) -> str:
    """Returns a command's program without its arguments, for messages, or "hidden" if none is recognised."""
    found = re.match(r"""["']?([\w./~+-]+)["']?(?!\S)""", command)
    return found[1] if found else HIDDEN


def redact_entry(entry: str) -> str:
    """Returns an entry that is safe to show: command arguments and values other than of ``PUBLIC_KEYS`` are hidden."""
    if (command := command_of(entry)) is not None:
        return f"{EXEC}{program_of(command)}{f' {HIDDEN}' if len(command.split()) > 1 else ''}"
    if not is_lookup(entry):
        return entry
    try:
        pairs = parse_pairs(entry)
    except DecodeError:
        return f"provider={provider_of(entry)} {HIDDEN}"
    if "provider" in pairs:
        pairs["provider"] = provider_of(entry)
    return " ".join(f"{_shown_key(key)}={_shown_value(key, value)}" for key, value in pairs.items())


def is_file_content(value: str) -> bool:
    """Returns whether a value looks like the contents of a credentials file, given in place of the file's path."""
    return "\n" in value or value.lstrip().startswith("{")


def _shown_key(key: str) -> str:
    return key if re.fullmatch("[a-z_]{0,24}", key) else HIDDEN


def _shown_value(key: str, value: str) -> str:
    if key not in PUBLIC_KEYS or is_file_content(value):
        return HIDDEN
    return value if re.fullmatch(r'[^\s="\\]+', value) else quote(value)
