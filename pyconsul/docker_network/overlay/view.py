"""Everything that is stored at one moment, and how changes of it become a transaction.

PREFIX/networks         all networks
PREFIX/endpoints/VNI    a network's endpoints, by address
PREFIX/hosts/NAME       a host; a session holds the key while it is alive

Adding an endpoint changes ``endpoints/VNI``, and removing the network deletes that key, so check-and-set lets only one
of the two succeed. A container with an IPv6 address has two entries there.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TypeVar

import msgspec

from pyconsul.docker.damage import RepairWrite
from pyconsul.docker_network.overlay.records import Endpoints, Host, Network, Networks
from pyconsul.errors import DecodeError
from pyconsul.model.kv import KVEntry

PREFIX = "docker-network/"
NETWORKS = f"{PREFIX}networks"
ENDPOINTS = f"{PREFIX}endpoints/"
HOSTS = f"{PREFIX}hosts/"

T = TypeVar("T")


class View:
    """Ignores keys outside PREFIX. Raises DecodeError for corrupt values, which need manual repair."""

    def __init__(self, entries: Iterable[KVEntry]) -> None:
        self._entries = {entry.key.decode("utf-8", "replace"): entry for entry in entries}
        self.all = self._read(NETWORKS, Networks) if NETWORKS in self._entries else Networks()
        self.networks = {network.vni: network for network in self.all.networks}
        self.endpoints: dict[int, Endpoints] = {
            vni: self._read(f"{ENDPOINTS}{vni}", Endpoints)
            for vni in self.networks
            if f"{ENDPOINTS}{vni}" in self._entries
        }
        self.hosts: dict[str, Host] = {
            key.removeprefix(HOSTS): self._read(key, Host) for key in self._entries if key.startswith(HOSTS)
        }
        self.sessions = {name: self._entries[HOSTS + name].session for name in self.hosts}
        """The sessions of the hosts; "" for those that are not alive."""

    def named(self, name: str) -> Network | None:
        return next((network for network in self.all.networks if network.name == name), None)

    def peers(self, address: str) -> dict[str, str]:
        """The other hosts' public keys, by address; ``address`` is this host's.

        Of several hosts with the same address, a live one wins: the others are its former names.
        """
        hosts = sorted(self.hosts.items(), key=lambda item: bool(self.sessions[item[0]]))
        return {host.address: host.key for _, host in hosts if host.address != address}

    def has(self, transaction: Iterable[RepairWrite]) -> bool:
        """Whether all keys have the values that the transaction would leave."""
        values = {key: entry.value for key, entry in self._entries.items()}
        return all(values.get(change.key) == change.after for change in transaction)

    def with_networks(self, networks: Iterable[Network]) -> RepairWrite:
        return self._change(NETWORKS, Networks(list(networks)))

    def with_endpoints(self, vni: int, endpoints: Endpoints | None) -> RepairWrite:
        """None deletes the key, so that no endpoint can be added any more."""
        return self._change(f"{ENDPOINTS}{vni}", endpoints)

    def without_host(self, name: str) -> RepairWrite:
        return self._change(f"{HOSTS}{name}", None)

    def _change(self, key: str, after: object) -> RepairWrite:
        """A check-and-set on the key's current index."""
        before = self._entries.get(key)
        value = None if after is None else msgspec.json.encode(after)
        if before is None:
            return RepairWrite(key, 0, 0, None, value)
        return RepairWrite(key, before.flags, before.modify_index, before.value, value)

    def _read(self, key: str, shape: type[T]) -> T:
        try:
            return msgspec.json.decode(self._entries[key].value, type=shape)
        except msgspec.MsgspecError as error:
            raise DecodeError(f"the key {key} holds something else than it should: {error}") from error
