"""All of Docker's network keys at one moment, sorted by type."""

from __future__ import annotations

from collections.abc import Iterable

import msgspec

from pyconsul.docker.shapes import Count, Network, Pools, decode
from pyconsul.errors import DecodeError
from pyconsul.model.kv import KVEntry

NETWORK_KEYS = "network/v1.0/"
"""Behind ``docker/`` and whatever the engines were told to put before that."""


class _Entry(msgspec.Struct, rename="pascal"):
    key: str
    value: bytes | None
    flags: int
    create_index: int
    modify_index: int
    lock_index: int = 0
    session: str = ""


def decode_entries(body: bytes) -> list[KVEntry]:
    """The answer of ``/v1/kv/``. Raises DecodeError."""
    found: list[_Entry] = decode(body, list[_Entry])
    return [
        KVEntry(e.key.encode(), e.value or b"", e.flags, e.create_index, e.modify_index, e.lock_index, e.session)
        for e in found
    ]


class Look:
    """``root`` ends with NETWORK_KEYS; keys that are not below it do not count.

    By a network's id: its key, how many endpoints Docker counts, what the overlay driver keeps, the endpoints.
    By a pool's id: which of its addresses are taken.
    """

    def __init__(self, root: str, entries: Iterable[KVEntry]) -> None:
        self.root = root
        self.networks: dict[str, KVEntry] = {}
        self.counts: dict[str, KVEntry] = {}
        self.overlays: dict[str, KVEntry] = {}
        self.endpoints: dict[str, list[KVEntry]] = {}
        self.addresses: dict[str, KVEntry] = {}
        self.pools_entry: KVEntry | None = None
        self.vxlan_ids: KVEntry | None = None
        self._read: dict[str, Network | None] = {}
        start = root.encode()
        for entry in entries:
            if entry.key.startswith(start):
                self._sort_in(entry, entry.key[len(start) :].decode("utf-8", "replace").split("/"))

    def _sort_in(self, entry: KVEntry, path: list[str]) -> None:
        match path:
            case ["network", network, ""] if network:
                self.networks[network] = entry
            case ["endpoint_count", network, ""] if network:
                self.counts[network] = entry
            case ["overlay", "network", network, ""] if network:
                self.overlays[network] = entry
            case ["endpoint", network, endpoint, ""] if endpoint:
                self.endpoints.setdefault(network, []).append(entry)
            case ["ipam", "default", "config", "GlobalDefault", ""]:
                self.pools_entry = entry
            case ["ipam", "default", "data", space, address, bits, ""]:
                self.addresses[f"{space}/{address}/{bits}"] = entry
            case ["idm", "vxlan-id", ""]:
                self.vxlan_ids = entry

    def keys_of(self, network: str) -> list[KVEntry]:
        """All that is stored of this network alone."""
        own = [keys[network] for keys in (self.networks, self.counts, self.overlays) if network in keys]
        return own + self.endpoints.get(network, [])

    def network(self, network: str) -> Network | None:
        """None when its value is not what engines write."""
        if network not in self._read:
            try:
                self._read[network] = decode(self.networks[network].value, Network)
            except DecodeError:
                self._read[network] = None
        return self._read[network]

    def count(self, network: str) -> int | None:
        """How many endpoints Docker counts; None when it does not."""
        if network not in self.counts:
            return None
        try:
            found: Count = decode(self.counts[network].value, Count)
        except DecodeError:
            return None
        return found.count

    def pools(self) -> Pools:
        """Raises DecodeError."""
        return Pools() if self.pools_entry is None else decode(self.pools_entry.value, Pools)
