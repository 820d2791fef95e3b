"""The ID of this node: configured, stored by an earlier start, or new.

It is a UUID in lower case. A new one is stored, so that the node keeps it after a restart. A configured one is not
stored.
"""

import uuid
from collections.abc import Callable
from pathlib import Path

from pyconsul.errors import ConfigError, CorruptionError
from pyconsul.storage.text_file import TextFile
from pyconsul.system.clock import random_uuid

FILE_NAME = "node-id"
_PREFIX = "failed to setup node ID: "
_GROUPS = (8, 4, 4, 4, 12)
_ANY_ID = str(uuid.UUID(int=0))
_HOST_ID_FILES = ("/sys/class/dmi/id/product_uuid", "/etc/machine-id")


def setup_node_id(
    given: str,
    data_dir: str,
    store: TextFile | None,
    *,
    from_host: bool = False,
    make: Callable[[], str] = random_uuid,
    host_id: Callable[[], str | None] | None = None,
    in_raft: bool = False,
    warn: Callable[[str], object] = lambda text: None,
) -> str:
    """Returns the node ID: the configured one (``given``), else the stored one, else a new one, which it stores.

    - ``store`` is None if nothing is stored, as with ``-dev``.
    - ``from_host`` derives a new ID from the machine's, so that it stays the same even if the data is lost.
    - ``in_raft`` says that the agent has Raft data, which refer to its ID, so that a damaged file cannot be replaced.

    Raises ConfigError for an invalid ID, and StorageError if the file cannot be read or written.
    """
    if given:
        return _checked(given, "specified NodeID is invalid")
    path = f"{data_dir}/{FILE_NAME}"
    try:
        stored = store.read() if store is not None else None
    except CorruptionError:
        stored = ""
    if store is not None and stored is not None:
        if not _is_cut_short(stored):
            return _checked(stored, f"NodeID in {path} is invalid")
        if in_raft:
            raise ConfigError(
                f"{_PREFIX}{path} is damaged, and this server has no vote without its ID. Write it into the file: "
                "the agent has logged it at each start, and pyconsul operator raft list-peers shows it at other servers"
            )
        warn(f"{path} is damaged, and was moved to {store.move_aside()}. This agent gets a new node ID")
    found = (host_id or read_host_id)() if from_host else None
    node_id = found or make()
    if store is not None:
        store.write(node_id)
    return node_id


def check_node_id(given: str) -> None:
    """Validates a configured node ID, and raises ConfigError if it is not a UUID."""
    if given:
        _checked(given, "specified NodeID is invalid")


def uuid_error(text: str) -> str | None:
    """Returns Consul's error message if the text is not a UUID, and None if it is."""
    if len(text) != 36:
        return "uuid string is wrong length"
    parts = text.split("-")
    if tuple(len(part) for part in parts) != _GROUPS:
        return "uuid is improperly formatted"
    for char in "".join(parts):
        if char not in "0123456789abcdefABCDEF":
            return f"encoding/hex: invalid byte: U+{ord(char):04X} '{char}'"
    return None


def _is_cut_short(text: str) -> bool:
    """Returns whether a stored node ID is truncated: empty, or only the beginning of a UUID.

    Any other invalid text was written by hand, and is not replaced.
    """
    return len(text) < len(_ANY_ID) and uuid_error(text + _ANY_ID[len(text) :]) is None


def _checked(text: str, what: str) -> str:
    reason = uuid_error(text)
    if reason is not None:
        raise ConfigError(f"{_PREFIX}{what}: {reason}")
    return text.lower()


def read_host_id() -> str | None:
    """Returns a UUID that is derived from this machine's ID without revealing it, or None if there is no such ID."""
    for name in _HOST_ID_FILES:
        try:
            text = Path(name).read_text(encoding="ascii").strip()
        except OSError, UnicodeDecodeError:
            continue
        if text:
            return str(uuid.uuid5(uuid.NAMESPACE_OID, f"pyconsul node {text}"))
    return None
