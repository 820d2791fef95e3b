"""Which shared network each network of the engine is. The engine keeps its networks over restarts, and so do we."""

from __future__ import annotations

import logging
import os
from pathlib import Path
from threading import Lock

import msgspec

from pyconsul.errors import StorageError
from pyconsul.system.log import pairs
from pyconsul_cli.docker_network.overlay.records import Network

logger = logging.getLogger("docker-network")


class KnownNetworks:
    """``networks``: as they are or were in the store, by the engine's ids. A lost or damaged file is no harm: they are
    found again in the store. ``add`` and ``remove`` are for threads. Raises StorageError when there can be no file."""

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
        return [number for number, network in self.networks.items() if network.vni == vni]

    def add(self, number: str, network: Network) -> None:
        with self._lock:
            self._write({**self.networks, number: network})

    def remove(self, number: str) -> None:
        with self._lock:
            self._write({other: network for other, network in self.networks.items() if other != number})

    def _write(self, networks: dict[str, Network]) -> None:
        """The old file or the new one is there, whatever happens."""
        new = self._path.with_suffix(".new")
        try:
            with new.open("wb") as file:
                file.write(msgspec.json.format(msgspec.json.encode(networks)))
                file.flush()
                os.fsync(file.fileno())
            new.rename(self._path)
        except OSError as error:
            raise StorageError(f"cannot write {self._path}: {error}") from error
        self.networks = networks
