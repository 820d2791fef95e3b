"""The keyring file: a JSON list of base64 strings, the primary key first, readable by its owner only."""

import json
from collections.abc import Sequence
from logging import Logger
from pathlib import Path

import msgspec

from pyconsul.codec.json_text import parse_json
from pyconsul.codec.text import decode_text
from pyconsul.errors import ConfigError, CorruptionError, DiskFullError, StorageError
from pyconsul.gossip.keyring import format_key, parse_key
from pyconsul.storage.files import Files, read_part
from pyconsul.storage.text_file import TextFile
from pyconsul.system.log import pairs

SIZE_MAX = 64 * 1024
RESTORE = "copy the file from another agent, or start with the cluster's key as -encrypt"


def load_keyring(path: Path) -> list[bytes] | None:
    """Reads the keys from the keyring file. Returns None if the file does not exist.

    Raises CorruptionError if the file is not JSON, ConfigError if it is not a list of valid keys, and StorageError if
    it cannot be read. No error message quotes a key.
    """
    try:
        data = read_part(Files(), path, SIZE_MAX)
    except FileNotFoundError:
        return None
    except OSError as error:
        raise StorageError(f"cannot read {path}: {error.strerror}") from error
    try:
        texts = parse_json(decode_text(data))
    except ConfigError as error:
        where = str(error).partition("\n\t")[2]  # The error's first line may reveal a character of a key.
        raise CorruptionError(f"{path} is damaged" + (f" ({where})" if where else "")) from None
    if not isinstance(texts, list) or not texts or not all(isinstance(text, str) for text in texts):
        raise ConfigError(f"{path} is not a JSON list of keys: restore it, or remove it and start with -encrypt")
    try:
        return [parse_key(text) for text in texts]
    except ConfigError as error:
        raise ConfigError(f"{path}: {error}") from None


def open_keyring(path: Path, given: Sequence[bytes], logger: Logger) -> list[bytes]:
    """Returns the keys to start with: the stored ones, or else the ``given`` ones, which are then stored.

    A damaged file is replaced only if keys are given. Otherwise this start and later ones fail, because gossip would be
    unencrypted. Raises ConfigError or StorageError.
    """
    file = TextFile(path)
    try:
        stored = load_keyring(path)
    except CorruptionError as error:
        if not given:
            raise ConfigError(f"{error}: {RESTORE}") from None
        logger.error(
            "The keyring is damaged, so the key in the configuration is used. If this agent cannot join the cluster, "
            "that key was rotated: stop it, and copy the file from another agent",
            extra=pairs(file=path, moved_to=file.move_aside()),
        )
        stored = None
    if stored is not None:
        return stored
    aside = file.moved_aside()
    if aside is not None and not given:
        raise ConfigError(f"{path} was damaged: {RESTORE}. To gossip without encryption, remove {aside}")
    if given:
        try:
            save_keyring(path, given)
        except DiskFullError as error:
            if aside is None:
                raise
            logger.error("failed to replace the damaged keyring", extra=pairs(error=error))
    return list(given)


def save_keyring(path: Path, keys: Sequence[bytes]) -> None:
    """Writes the keys to the keyring file, replacing its content. Raises StorageError."""
    TextFile(path).write(msgspec.json.format(json.dumps([format_key(key) for key in keys]), indent=2))
