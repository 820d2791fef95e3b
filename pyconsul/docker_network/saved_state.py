"""Saves and loads the two cache files that the plugin keeps across restarts.

``view.json`` is the last view of the KV store, so that names resolve without an agent or a quorum. It is never used for
allocation or reconciliation. ``addresses.json`` lists the dynamic addresses that this host prefers to reuse, if they
are free.

Either file may be stale or missing, and errors are only logged. All functions block.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from ipaddress import ip_address
from pathlib import Path
from typing import TypeVar

import msgspec

from pyconsul.docker_network.overlay.view import View
from pyconsul.errors import DecodeError, StorageError
from pyconsul.model.kv import KVEntry
from pyconsul.storage.files import Files, Guard, replace_file
from pyconsul.system.log import pairs

VIEW = "view.json"
ADDRESSES = "addresses.json"

T = TypeVar("T")

logger = logging.getLogger("docker-network")


def load_view(folder: Path) -> View:
    return _load(folder / VIEW, lambda data: View(msgspec.json.decode(data, type=list[KVEntry])))


def save_view(folder: Path, view: View) -> None:
    _save(folder / VIEW, view.entries())


def load_addresses(folder: Path) -> list[tuple[int, str]]:
    """Loads the container addresses that this host prefers to reuse, as (VNI, address) pairs."""

    def decode(data: bytes) -> list[tuple[int, str]]:
        return [(vni, str(ip_address(text))) for vni, text in msgspec.json.decode(data, type=list[tuple[int, str]])]

    return _load(folder / ADDRESSES, decode)


def save_addresses(folder: Path, addresses: list[tuple[int, str]]) -> None:
    _save(folder / ADDRESSES, addresses)


def _load(path: Path, decode: Callable[[bytes], T]) -> T:
    try:
        return decode(path.read_bytes())
    except FileNotFoundError:
        return decode(b"[]")
    except (OSError, ValueError, msgspec.MsgspecError, DecodeError) as error:
        logger.warning("Ignoring a damaged file", extra=pairs(file=path, error=error))
        return decode(b"[]")


def _save(path: Path, value: object) -> None:
    try:
        replace_file(Files(), Guard(), path, msgspec.json.encode(value), sync_dir=False)
    except StorageError as error:
        logger.warning("Cannot save a file for the next start", extra=pairs(error=error))
