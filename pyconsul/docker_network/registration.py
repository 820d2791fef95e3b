"""Keeps this host's record in the store, held by a session, unless another host has its name."""

from __future__ import annotations

import msgspec

from pyconsul.docker_network.agent_store import AgentStore
from pyconsul.docker_network.data_plane import DataPlane
from pyconsul.docker_network.overlay.changes import HostConflictError
from pyconsul.docker_network.overlay.records import Host
from pyconsul.errors import RetryError


class HostRegistration:
    """``is_owner``: whether the record was this host's when it was last read. ``is_rival_alive``: if not, whether the
    host that has it answered.
    """

    def __init__(self, store: AgentStore, data_plane: DataPlane) -> None:
        self._store = store
        self._data_plane = data_plane
        self._session = ""
        self.is_owner = self.is_rival_alive = False

    async def renew(self, host: Host) -> None:
        """Takes over the previous process's session, so that a restart goes unnoticed.

        Raises HostConflictError, and the errors of the store.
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
            raise RetryError(f"another session has just acquired the record of {self._store.host}")
        self.is_owner = True

    async def _check_abandoned(self, stored: str, holder: str, address: str) -> None:
        """A clone has a copy of all files, so only the kernel's devices show that a session is this machine's own."""
        view = await self._store.read()
        await self._data_plane.set_peers(view.peers(address))
        is_reassigned = not view.is_current(self._store.host)  # another host has registered with that address
        self.is_rival_alive = not is_reassigned and await self._data_plane.answers_now(stored)
        if self.is_rival_alive or (holder and stored not in self._data_plane.own_addresses):
            raise HostConflictError(self._store.host, address, stored)
