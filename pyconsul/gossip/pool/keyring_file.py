"""The keyring file: a JSON list of base64 strings, the primary key first, readable by its owner only."""

from __future__ import annotations

import json
from collections.abc import Sequence
from pathlib import Path

from pyconsul.codec.json_text import parse_json
from pyconsul.codec.text import decode_text
from pyconsul.errors import ConfigError, StorageError
from pyconsul.gossip.keyring import format_key, parse_key
from pyconsul.storage.files import Files, read_part
from pyconsul.storage.text_file import TextFile

SIZE_MAX = 64 * 1024


def load_keyring(path: Path) -> list[bytes] | None:
    """The keys; None if there is no file. Raises ConfigError if it is invalid (never quoting a key), StorageError."""
    try:
        data = read_part(Files(), path, SIZE_MAX)
    except FileNotFoundError:
        return None
    except OSError as error:
        raise StorageError(f"cannot read {path}: {error.strerror}") from error
    try:
        texts, where = parse_json(decode_text(data)), ""
    except ConfigError as error:
        texts, where = None, str(error).partition("\n\t")[2]  # the first line may reveal a character of a key
    if not isinstance(texts, list) or not texts or not all(isinstance(text, str) for text in texts):
        why = f" ({where})" if where else ""
        raise ConfigError(f"{path} is not a JSON list of keys{why}: restore it, or remove it and start with -encrypt")
    try:
        return [parse_key(text) for text in texts]
    except ConfigError as error:
        raise ConfigError(f"{path}: {error}") from None


def save_keyring(path: Path, keys: Sequence[bytes]) -> None:
    """Replaces the file as a whole. Raises StorageError."""
    TextFile(path).write(json.dumps([format_key(key) for key in keys], indent=2))
