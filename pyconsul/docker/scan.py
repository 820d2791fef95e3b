"""A scan of all of Docker's network keys at one moment, grouped by type.

The keys below ``docker/network/v1.0/`` hold JSON:

- ``network/ID/``: name, driver, subnet and gateway, as JSON nested in strings. ``inDelete`` is set during its removal.
- ``endpoint_count/ID/``: ``{"Count":N}``, the number of endpoints according to Docker.
- ``endpoint/ID/ID/``: a container's connection to a network: name, address, MAC, and host (``locator``, without a
  port).
- ``overlay/network/ID/``: encryption, and each subnet's gateway and VXLAN ID, which is 0 before the first container.
  Old engines store a bare list.
- ``idm/vxlan-id/``: the VXLAN IDs in use.
- ``ipam/default/config/GlobalDefault/``: the address pools in use.
- ``ipam/default/data/GlobalDefault/SUBNET/``: a pool's addresses in use (numberset.py).
"""

from collections.abc import Iterable

import msgspec

from pyconsul.docker.records import DockerNetwork, EndpointCount, Pools, decode
from pyconsul.errors import DecodeError
from pyconsul.model.kv import KVEntry

NETWORK_KEYS = "network/v1.0/"
"""The last part of the prefix of Docker's network keys, after the engines' configured prefix and ``docker/``."""


class _Entry(msgspec.Struct, rename="pascal"):
    key: str
    value: bytes | None
    flags: int
    create_index: int
    modify_index: int
    lock_index: int = 0
    session: str = ""


def decode_entries(body: bytes) -> list[KVEntry]:
    """Decodes a response of ``/v1/kv/``. Raises DecodeError."""
    found: list[_Entry] = decode(body, list[_Entry])
    return [
        KVEntry(e.key.encode(), e.value or b"", e.flags, e.create_index, e.modify_index, e.lock_index, e.session)
        for e in found
    ]


class Scan:
    """A snapshot of Docker's network keys, grouped by record type.

    ``root`` is the keys' prefix, which ends with NETWORK_KEYS. Keys outside it are ignored.

    ``networks``, ``counts`` (Docker's endpoint counts), ``overlays`` (the overlay driver's records) and ``endpoints``
    are indexed by network ID. ``addresses`` holds the bitmaps of allocated addresses, by pool ID.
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
        self._decoded: dict[str, DockerNetwork | None] = {}
        start = root.encode()
        for entry in entries:
            if entry.key.startswith(start):
                self._classify(entry, entry.key[len(start) :].decode("utf-8", "replace").split("/"))

    def _classify(self, entry: KVEntry, path: list[str]) -> None:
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
        """Returns the KV entries that belong exclusively to this network."""
        own = [keys[network] for keys in (self.networks, self.counts, self.overlays) if network in keys]
        return own + self.endpoints.get(network, [])

    def network(self, network: str) -> DockerNetwork | None:
        """Returns the decoded record of the network with this ID, or None if it cannot be decoded."""
        if network not in self._decoded:
            try:
                self._decoded[network] = decode(self.networks[network].value, DockerNetwork)
            except DecodeError:
                self._decoded[network] = None
        return self._decoded[network]

    def count(self, network: str) -> int | None:
        """Returns the endpoint count that Docker has stored for a network, or None if it is missing or malformed."""
        if network not in self.counts:
            return None
        try:
            found: EndpointCount = decode(self.counts[network].value, EndpointCount)
        except DecodeError:
            return None
        return found.count

    def pools(self) -> Pools:
        """Returns Docker's record of the address pools in use. Raises DecodeError if it is malformed."""
        return Pools() if self.pools_entry is None else decode(self.pools_entry.value, Pools)
