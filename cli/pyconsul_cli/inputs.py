"""Reads values given as text, as ``@file`` or as ``-`` for the standard input, and validates keys."""

from __future__ import annotations

from pyconsul.client.http.errors import ClientError
from pyconsul.system.oserrors import go_error
from pyconsul_cli.command import CommandError, Context, failing, to_bytes

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any


def read_data(context: Context, argument: str, prefix: str) -> bytes:
    """The bytes of the file, of the standard input, or of the argument itself. Raises CommandError."""
    from pyconsul.system import text_files

    if argument == "-":
        return context.io.stdin.read()
    if argument.startswith("@"):
        try:
            return text_files.read_data(argument[1:])
        except OSError as error:
            raise CommandError(f"{prefix}: {go_error('open', argument[1:], error)}") from error
    return to_bytes(argument)


def read_text(context: Context, argument: str, prefix: str, mend: Callable[[str], str] | None = None) -> str:
    """Like ``read_data``, for text: in any encoding that ``codec.text`` knows, with normalized line ends.

    Raises CommandError, with file, line and column for undecodable input. ``mend``: see ``decode_text``.
    """
    from pyconsul.codec.text import decode_text
    from pyconsul.errors import ConfigError

    data = read_data(context, argument, prefix)
    try:
        return decode_text(data, mend)
    except ConfigError as error:
        source = "failed to parse standard input: " if argument == "-" else ""
        if argument.startswith("@"):
            source = f"failed to parse {argument[1:]}: "
        raise CommandError(f"{prefix}: {source}{error}") from error


def read_object(context: Context, argument: str, prefix: str) -> dict[str, Any]:
    """Like ``read_text``, for a JSON object. Raises CommandError, with line and column for a syntax error."""
    from pyconsul.codec.json_text import parse_json, require_object

    text = read_text(context, argument, prefix)
    with failing(prefix):
        return require_object(parse_json(text))


def path_to_write(key: str) -> str:
    """The key's URL path. Raises ClientError for a key that path cleaning would turn into another."""
    if key.startswith("/"):
        raise ClientError(f"Invalid key. Key must not begin with a '/': {key}")
    if not {"", ".", ".."}.isdisjoint(key.removesuffix("/").split("/")) and key:
        raise ClientError(f"Invalid key. Key must not have a part between slashes that is empty or only dots: {key}")
    return f"/v1/kv/{key}"
