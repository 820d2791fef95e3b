"""Keeps this host's record in the KV store, locked by a session, unless another host uses the same node name."""

import msgspec

from pyconsul.docker_network.agent_store import AgentStore
from pyconsul.docker_network.data_plane import DataPlane
from pyconsul.docker_network.overlay.changes import HostConflictError
from pyconsul.docker_network.overlay.identity import Identity
from pyconsul.docker_network.overlay.records import Host
from pyconsul.errors import RetryError


class HostRegistration:
    """This host's claim on the record under its node name in the KV store.

    ``is_owner`` says whether the record belonged to this host when it was last read. If it did not, ``is_rival_alive``
    says whether the host that owns it answered pings.
    """

    def __init__(self, identity: Identity, store: AgentStore, data_plane: DataPlane) -> None:
        self._identity = identity
        self._store = store
        self._data_plane = data_plane
        self._session = ""
        self.is_owner = self.is_rival_alive = False

    async def renew(self, host: Host) -> None:
        """Renews or creates the plugin's session, and writes this host's record if it has changed.

        The session of the plugin's previous process is reused, so that other hosts do not notice a restart. Raises
        HostConflictError if another host has the node name, and passes on the store's errors.
        """
        stored, holder = await self._store.read_host()
        if stored is not None and stored.address != host.address:
            self.is_owner = False
            await self._check_abandoned(stored.address, holder, host.address)
        self._session = holder or self._session
        if not self._session or not await self._store.renew_session(self._session):
            self._session = await self._store.create_session()
        is_stored = (stored, holder) == (host, self._session)
        if not is_stored and not await self._store.acquire_host(msgspec.json.encode(host), self._session):
            raise RetryError(f"another session has just acquired the record of {self._identity.name}")
        self.is_owner = True

    async def _check_abandoned(self, stored: str, holder: str, address: str) -> None:
        """Checks that this host may take over a record that has its node name but another address, ``stored``.

        Raises HostConflictError if a plugin that may have this name answers at that address, or if a session holds the
        record and the address is not a former one of this machine. Former addresses come from the kernel's devices,
        because a cloned machine has copies of all files.
        """
        view = await self._store.read()
        await self._data_plane.set_peers(view.peers(address))
        # The stored address counts as reassigned if a host with another name has registered with it.
        is_reassigned = not view.is_current(self._identity.name)
        self.is_rival_alive = not is_reassigned and await self._data_plane.answers_now(stored)
        if self.is_rival_alive or (holder and stored not in self._data_plane.own_addresses):
            raise HostConflictError(self._identity.name, address, stored)
