"""Reconciles one host's engine with the shared networks. All IO goes through ``OverlayStore`` and ``Engine``.

The engine's driver calls request and release addresses and remove networks. They carry no names of networks or
containers, and the engine does not learn of other hosts' changes: ``reconcile`` covers both.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from ipaddress import IPv4Network
from types import MappingProxyType
from typing import NamedTuple, Protocol, TypeVar

from msgspec.structs import replace

from pyconsul.docker.damage import RepairWrite
from pyconsul.docker_network.overlay import changes
from pyconsul.docker_network.overlay.changes import Container, NetworkInUseError, NotSharedError, Refused
from pyconsul.docker_network.overlay.pools import free_vni
from pyconsul.docker_network.overlay.records import ContainerEndpoint, Network
from pyconsul.docker_network.overlay.view import View
from pyconsul.errors import PyconsulError

T = TypeVar("T")
Decide = Callable[[View], tuple[list[RepairWrite], T]]
Step = Callable[[], Awaitable[None]]


class EngineError(PyconsulError):
    """The engine rejected a request, or cannot be reached."""


class EngineUnreachableError(EngineError):
    """The engine cannot be reached."""


class LocalNetwork(NamedTuple):
    """A shared network as this host's engine has it. ``endpoints``: the running containers, by address."""

    network: Network
    endpoints: dict[str, Container]


class OverlayStore(Protocol):
    async def read(self) -> View:
        """A linearizable read. Also raises RetryError if the result is ACL-filtered."""

    async def commit(self, transaction: Sequence[RepairWrite]) -> bool:
        """False: a key has changed, and nothing was written. Raises RetryError if the outcome is unknown."""


class Engine(Protocol):
    """Raises EngineError."""

    async def networks(self, view: View) -> list[LocalNetwork]:
        """``view``: to identify networks that this host has no record of."""

    async def network(self, vni: int) -> Network | None:
        """From this host's records, once it has a name. An engine that is starting its containers does not reply
        yet.
        """

    async def make(self, network: Network) -> None: ...

    async def remove(self, vni: int) -> None: ...


class Controller:
    """``warn`` gets messages for the administrator. ``options``: the default options of networks created on this host.

    Raises Refused for an invalid call of the engine, RetryError when the store is unavailable.
    """

    def __init__(
        self,
        host: str,
        pool: IPv4Network,
        store: OverlayStore,
        engine: Engine,
        warn: Callable[[str], None],
        options: Mapping[str, str] = MappingProxyType({}),
    ) -> None:
        self._options = options
        self._host = host
        self._pool = pool
        self._store = store
        self._engine = engine
        self._warn = warn
        # The engine's recent allocations. Only other ones can have leaked.
        self._new_networks: set[int] = set()
        self._new_endpoints: set[tuple[int, str]] = set()
        self._old_endpoints: set[tuple[int, str]] = set()

    def engine_started(self) -> None:
        """Forgets the pending allocations of the previous engine."""
        for pending in (self._new_networks, self._new_endpoints, self._old_endpoints):
            pending.clear()

    def age_allocations(self) -> None:
        """Call it every few minutes. An address allocated before the last call and still unused counts as leaked.

        An engine that gets no IPv6 address for a container does not release the IPv4 address.
        """
        self._new_endpoints -= self._old_endpoints
        self._old_endpoints = set(self._new_endpoints)

    async def add_network(self, random: int, subnet: str = "", part: str = "") -> Network:
        """Reserves a network that a user is creating; it has no name yet. ``random`` has RANDOM_BITS."""

        found: dict[int, Network] = {}

        def decide(view: View) -> tuple[list[RepairWrite], int]:
            vni = free_vni(random, {*view.networks, *self._new_networks})
            change, added = changes.add_network(view, self._host, self._pool, (subnet, part), vni)
            found[added.vni] = added
            return change, added.vni

        return found[await self._allocate(self._new_networks, decide)]

    async def network(self, vni: int) -> Network:
        return changes.network(await self._store.read(), vni)

    async def find_network(self, subnet: str) -> int:
        """The VNI of the network with this subnet."""
        for network in (await self._store.read()).all.networks:
            if subnet in (network.subnet, network.subnet6):
                return network.vni
        raise Refused(f"no network has the subnet {subnet} any more")

    async def new_network(self, vni: int, chosen: Mapping[str, str]) -> Network:
        """A network that the engine is creating, with the ``chosen`` options merged over the defaults."""
        network = await self.network(vni)
        return network if network.name else replace(network, options={**self._options, **chosen})

    async def set_gateway(self, vni: int, address: str) -> None:
        await self._change(lambda view: (changes.set_gateway(view, vni, address), None))

    async def set_ipv6(self, vni: int, subnet: str, gateway: str) -> None:
        await self._change(lambda view: (changes.set_ipv6(view, vni, subnet, gateway), None))

    async def add_endpoint(self, vni: int, wanted: str = "", is_ipv6: bool = False) -> str:
        """Allocates a container's address. The network may not be shared yet, or was removed while this host was
        down.
        """

        def decide(view: View) -> tuple[list[RepairWrite], tuple[int, str]]:
            busy = {address for of, address in self._new_endpoints if of == vni}
            change, address = changes.add_endpoint(view, vni, self._host, wanted, busy, is_ipv6)
            return change, (vni, address)

        try:
            return (await self._allocate(self._new_endpoints, decide))[1]
        except NotSharedError:
            # Share it first: once it has a container, it cannot yield to another network of the same name.
            shared = await self._engine.network(vni)
            if shared is None:
                raise
            await self._change(lambda view: (changes.share_network(view, shared, {}), None))
            return (await self._allocate(self._new_endpoints, decide))[1]

    async def remove_endpoint(self, vni: int, address: str) -> None:
        for pending in (self._new_endpoints, self._old_endpoints):
            pending.discard((vni, address))
        await self._change(lambda view: (self._update_endpoints(view, vni, {address: None}), None))

    async def release_network(self, vni: int) -> None:
        """Frees its subnet, unless it is already shared."""
        self._new_networks.discard(vni)
        found = (await self._store.read()).networks.get(vni)
        if found is not None and not found.name:
            await self.network_removed(vni)

    async def network_removed(self, vni: int) -> None:
        """The user has removed it here. If other hosts' containers use it, it stays, and ``reconcile`` recreates it.

        The engine ignores errors of a removal. The containers of a host that is rebooting do not count, but they share
        the network again when they start.
        """
        try:
            await self._change(lambda view: (changes.remove_network(view, vni), None))
        except NetworkInUseError as reason:
            self._warn(str(reason))

    async def reconcile(self) -> None:
        """Shares networks that are new here or lost in the store, applies other hosts' creations and removals, and
        frees leaked addresses. Call it after every event, and periodically.

        Raises EngineError or RetryError, after doing all that it can. It writes only if the store is unchanged since
        before the engine was queried; otherwise the next call does it.
        """
        view = await self._store.read()
        local = {one.network.vni: one for one in await self._engine.networks(view)}
        self._new_networks -= set(local)
        unshared = local.keys() - {network.vni for network in view.all.networks if network.name}
        steps: list[Step] = [partial(self._share_or_remove, view, local[vni]) for vni in unshared]
        for vni in view.networks.keys() - local.keys() - self._new_networks:
            steps.append(partial(self._create_or_release, vni))
        for vni in view.endpoints:
            steps.append(partial(self._reconcile_endpoints, view, vni, local[vni].endpoints if vni in local else {}))
        await _run_all(steps)

    async def _share_or_remove(self, view: View, local: LocalNetwork) -> None:
        """A network with containers cannot have been removed, so the store must have lost it."""
        network, running = local
        try:
            if network.vni in view.networks or running:
                endpoints = {
                    address: ContainerEndpoint(self._host, *container) for address, container in running.items()
                }
                await self._store.commit(changes.share_network(view, network, endpoints))
            else:
                await self.network(network.vni)  # it may be newer than the view
        except Refused as reason:
            if running:
                self._warn(f"remove the containers of {network.name} on this host, which cannot be shared: {reason}")
            else:
                self._warn(f"removing the network {network.name} from this host: {reason}")
                await self._engine.remove(network.vni)

    async def _create_or_release(self, vni: int) -> None:
        network = (await self._store.read()).networks.get(vni)  # it may have been removed meanwhile
        if network is not None and network.name:
            await self._engine.make(network)
        elif network is not None and network.maker == self._host:
            await self.release_network(vni)

    async def _reconcile_endpoints(self, view: View, vni: int, running: dict[str, Container]) -> None:
        stored = view.endpoints[vni].by_address
        change = self._update_endpoints(view, vni, {**dict.fromkeys(stored), **running})
        if change:
            await self._store.commit(change)
        for address in running.keys() & stored.keys():
            host = stored[address].host
            if host != self._host and (vni, address) not in self._new_endpoints:
                self._warn(f"containers here and on {host} have the same address {address}: restart one of them")

    def _update_endpoints(self, view: View, vni: int, containers: Mapping[str, Container | None]) -> list[RepairWrite]:
        """None frees the address, unless the engine has just requested it."""
        known = {
            address: container
            for address, container in containers.items()
            if container is not None or (vni, address) not in self._new_endpoints
        }
        return changes.update_endpoints(view, vni, self._host, known)

    async def _allocate(self, new: set[T], decide: Decide[T]) -> T:
        """Commits an allocation and records it in ``new``, unless it fails."""
        taken: set[T] = set()

        def choose(view: View) -> tuple[list[RepairWrite], T]:
            new.difference_update(taken)
            taken.clear()
            transaction, result = decide(view)
            taken.add(result)
            new.add(result)
            return transaction, result

        try:
            return await self._change(choose)
        except BaseException:
            new.difference_update(taken)
            raise

    async def _change(self, decide: Decide[T]) -> T:
        while True:
            transaction, result = decide(await self._store.read())
            if not transaction or await self._store.commit(transaction):
                return result


async def _run_all(steps: Sequence[Step]) -> None:
    """Runs all steps in order, even after errors. Raises the first error."""
    errors = []
    for step in steps:
        try:
            await step()
        except PyconsulError as error:
            errors.append(error)
    if errors:
        raise errors[0]
