"""Turns the keys of a folder back into the nested fields from which ``kv sync`` has made them."""

import json
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from pyconsul.client.http.urls import field_of_key_part
from pyconsul.codec.text import without_line_break

Tree = dict[str, Any]

EMPTY_SECTION = (b"", b"{}", b"null")
"""What ``kv sync`` stores for a section without fields. Without ``-delete``, that key stays when the section fills."""


def nested(prefix: str, values: Mapping[str, bytes]) -> Tree:
    """Turns ``PREFIX/db/host`` into ``{"db": {"host": …}}``. Keys outside the folder are ignored.

    Raises ValueError, which names only the key, if a key other than an empty section is also a folder.
    """
    tree: Tree = {}
    for key in sorted(key for key in values if key.startswith(prefix)):
        *folders, name = key.removeprefix(prefix).split("/")
        if not name:  # The web UI makes such a key for a new folder.
            continue
        node, path = tree, prefix
        for folder in folders:
            if folder and values.get(path + folder, b"") not in EMPTY_SECTION:
                raise ValueError(f"The setting {path + folder!r} is both a key and a folder: delete one of them")
            field = field_of_key_part(folder)
            node[field] = node.get(field) or {}
            node, path = node[field], f"{path}{folder}/"
        node[field_of_key_part(name)] = _decoded(without_line_break(values[key]))
    return tree


def merged(lower: Any, upper: Any) -> Any:
    """Merges folders name by name. An empty section leaves a folder as it is, and any other value replaces it."""
    if isinstance(lower, dict) and upper in ("", None):
        return lower
    if not (isinstance(lower, dict) and isinstance(upper, dict)):
        return upper
    return lower | {name: merged(lower.get(name), value) for name, value in upper.items()}


def _decoded(value: bytes) -> Any:
    """Returns a value as text, unless it is a JSON list, ``{}`` or ``null``, or is not UTF-8.

    These are the values for which ``kv sync`` writes JSON. Other JSON objects come from strings, such as credentials.
    """
    try:
        text = value.decode()
    except UnicodeDecodeError:
        return value
    if text.startswith("[") or text in ("{}", "null"):
        with suppress(ValueError, RecursionError):  # Text such as "[::1]:80" only begins like JSON.
            return json.loads(text)
    return text
