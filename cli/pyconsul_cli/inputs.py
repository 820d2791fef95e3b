"""Values that may be given as text, as ``@file`` or as ``-`` for the standard input; keys."""

from __future__ import annotations

from pyconsul.client.http.errors import ClientError
from pyconsul.system.oserrors import go_error
from pyconsul_cli.command import CommandError, Context, failing, to_bytes

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any


def read_data(context: Context, argument: str, prefix: str) -> bytes:
    """What the argument stands for, byte for byte; any other text is itself. Raises CommandError."""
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
    """The same for what must be a text: in any encoding that ``codec.text`` knows, with plain line ends.

    Raises CommandError, for what is no text with file, line and column. ``mend``: see ``text_of``.
    """
    from pyconsul.codec.text import text_of
    from pyconsul.errors import ConfigError

    data = read_data(context, argument, prefix)
    try:
        return text_of(data, mend)
    except ConfigError as error:
        source = "failed to parse standard input: " if argument == "-" else ""
        if argument.startswith("@"):
            source = f"failed to parse {argument[1:]}: "
        raise CommandError(f"{prefix}: {source}{error}") from error


def read_object(context: Context, argument: str, prefix: str) -> dict[str, Any]:
    """The same for an object of JSON. Raises CommandError, for a mistake in it with line and column."""
    from pyconsul.codec.json_text import parse_json, the_object

    text = read_text(context, argument, prefix)
    with failing(prefix):
        return the_object(parse_json(text))


def path_to_write(key: str) -> str:
    """Raises ClientError: agents would take such a key for another one."""
    if key.startswith("/"):
        raise ClientError(f"Invalid key. Key must not begin with a '/': {key}")
    if not {"", ".", ".."}.isdisjoint(key.removesuffix("/").split("/")) and key:
        raise ClientError(f"Invalid key. Key must not have a part between slashes that is empty or only dots: {key}")
    return f"/v1/kv/{key}"
