"""Persists which overlay network each of Docker's network IDs stands for, since Docker keeps networks across restarts.

The plugin cannot ask the Docker Engine for this mapping: a starting engine requests its containers' addresses before it
answers any API request.
"""

import logging
from pathlib import Path
from threading import Lock

import msgspec

from pyconsul.docker_network.overlay.records import Network
from pyconsul.errors import StorageError
from pyconsul.storage.files import Files, Guard, replace_file
from pyconsul.system.log import pairs

logger = logging.getLogger("docker-network")


class KnownNetworks:
    """A file-backed map from Docker's network IDs to the overlay networks on this host.

    ``networks`` holds each network as it is, or once was, in the KV store. A lost or damaged file is rebuilt from the
    store. ``add`` and ``remove`` block, so call them in a thread. Raises StorageError if the file cannot be accessed.
    """

    def __init__(self, folder: Path) -> None:
        self._path = folder / "networks.json"
        try:
            folder.mkdir(mode=0o700, parents=True, exist_ok=True)
            written = self._path.read_bytes() if self._path.exists() else b"{}"
        except OSError as error:
            raise StorageError(f"cannot read {self._path}: {error}") from error
        self._lock = Lock()
        self.networks: dict[str, Network] = {}
        try:
            self.networks = msgspec.json.decode(written, type=dict[str, Network])
        except msgspec.MsgspecError as error:
            logger.warning("Making a damaged file again", extra=pairs(file=self._path, error=error))

    def named(self, vni: int) -> Network | None:
        return next((network for network in self.networks.values() if network.vni == vni and network.name), None)

    def ids(self, vni: int) -> list[str]:
        return [network_id for network_id, network in self.networks.items() if network.vni == vni]

    def add(self, network_id: str, network: Network) -> None:
        with self._lock:
            self._write({**self.networks, network_id: network})

    def remove(self, network_id: str) -> None:
        with self._lock:
            self._write({other: network for other, network in self.networks.items() if other != network_id})

    def _write(self, networks: dict[str, Network]) -> None:
        replace_file(Files(), Guard(), self._path, msgspec.json.format(msgspec.json.encode(networks)), sync_dir=False)
        self.networks = networks
