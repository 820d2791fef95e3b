"""Reconciles one host's engine with the shared networks. All IO goes through ``OverlayStore`` and ``Engine``.

The engine's driver calls request and release addresses and remove networks. They carry no names of networks or
containers, and the engine does not learn of other hosts' changes: ``reconcile`` covers both.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from ipaddress import IPv4Network, IPv6Network
from types import MappingProxyType
from typing import Protocol, TypeVar

from msgspec.structs import replace

from pyconsul.docker.damage import RepairWrite
from pyconsul.docker_network.overlay import changes, declarations
from pyconsul.docker_network.overlay.allocations import Address, Allocations
from pyconsul.docker_network.overlay.changes import (
    AddressInUseError,
    Container,
    HostConflictError,
    NetworkInUseError,
    NotSharedError,
    Refused,
)
from pyconsul.docker_network.overlay.declarations import GATEWAY, IP_RANGE, IPV6, SUBNET, SUBNET6, Declared
from pyconsul.docker_network.overlay.interfaces import Attached, Engine, LocalNetwork, OverlayStore, Scheduler
from pyconsul.docker_network.overlay.options import MTU, check_options, hosts_that_refuse
from pyconsul.docker_network.overlay.pools import free_vni
from pyconsul.docker_network.overlay.records import ContainerEndpoint, Network
from pyconsul.docker_network.overlay.vacancy import Phase, Vacancy, wait_until
from pyconsul.docker_network.overlay.view import View
from pyconsul.errors import PyconsulError, RetryError

REMOVAL_SECONDS = 3.0
"""Longer than an engine takes to remove a network, or to replace one."""

T = TypeVar("T")
Item = TypeVar("Item", contravariant=True)
Decide = Callable[[View], tuple[list[RepairWrite], T]]
Step = Callable[[], Awaitable[object]]


class Pending(Protocol[Item]):
    def add(self, item: Item, /) -> None: ...

    def discard(self, item: Item, /) -> None: ...


class Controller:
    """``warn`` gets messages for the administrator. ``options``: the default options of networks created on this host.

    Raises Refused for an invalid call of the engine, RetryError when the store is unavailable. It changes nothing, and
    raises HostConflictError, unless the stored record of ``host`` has this host's ``address``.
    """

    def __init__(
        self,
        pool: IPv4Network,
        store: OverlayStore,
        engine: Engine,
        attached: Attached,
        scheduler: Scheduler,
        warn: Callable[[str], None],
        options: Mapping[str, str] = MappingProxyType({}),
    ) -> None:
        self.host = self.address = ""
        self.kept_subnets: list[str] = []
        """Of the removed networks that stay on this host for its stopped containers."""
        self.conflicts: set[str] = set()
        """Messages about what contradicts the store. Another host may be about to correct it."""
        self.refusals: dict[int, str] = {}
        """Messages about declarations that differ from the shared network, by VNI, until it is removed here."""
        self.allocations = Allocations()
        self.dynamic: dict[Address, None] = {}
        """The dynamic addresses that this host has or had, in the order of their release. The engine does not say whom
        an address is for, so a container gets the last one that is free: after a restart, its own.
        """
        self._options = options
        self._pool = pool
        self._store = store
        self._engine = engine
        self._attached = attached
        self._scheduler = scheduler
        self._warn = warn
        self._vacancy = Vacancy(scheduler)
        # All by VNI:
        self._new_networks: set[int] = set()  # reserved for the engine, which does not list them yet
        self._declared: dict[int, Declared] = {}  # of networks that are not shared yet
        self._listed: set[int] = set()  # last known to be in the engine
        self._returning: set[int] = set()  # ``network_removed`` is responsible for them
        self._handled: set[int] = set()  # or has been, since the reconciliation began

    def engine_started(self) -> None:
        """Forgets the pending allocations of the previous engine."""
        self._new_networks.clear()
        self.allocations.engine_started()

    async def add_network(self, random: int, subnet: str = "", part: str = "") -> Network:
        """For a network that a user is creating: the shared one that is declared again, or else a reservation, which
        has no name yet. ``random`` has RANDOM_BITS.
        """
        found: dict[int, Network] = {}

        def decide(view: View) -> tuple[list[RepairWrite], int]:
            vni = free_vni(random, {*view.networks, *self._new_networks})
            change, added = changes.add_network(view, self.host, self._pool, (subnet, part), vni)
            found[added.vni] = added
            return change, added.vni

        with self._vacancy.creating(subnet) as creation:
            absent = creation.absent
            if await self._vacancy.claim(creation, lambda: bool(self._new_networks)) and absent:
                network = absent
            elif absent and absent.vni in self.refusals:  # the declaration came with a concurrent creation
                raise Refused(self.refusals[absent.vni])
            else:
                network = found[await self._allocate(self._new_networks, decide)]
        self._declare(network.vni, {SUBNET: subnet, IP_RANGE: part} if subnet else {})
        return network

    def _declare(self, vni: int, declared: Declared) -> None:
        """Refuses settings that a network which is declared again does not have, and remembers those of a new one."""
        if vni in self._new_networks:
            self._declared.setdefault(vni, {}).update(declared)
        elif (shared := self._vacancy.claimed) and shared.vni == vni and self._is_refused(declared, shared):
            raise Refused(self.refusals[vni])

    def _is_refused(self, declared: Declared, shared: Network) -> bool:
        if text := declarations.refusal(declared, shared, self.host):
            self.refusals[shared.vni] = text
        return bool(text)

    async def join_network(self, vni: int) -> Network:
        """The engine creates a shared network at the plugin's request."""
        self._vacancy.advance(vni, Phase.FILLING)
        return await self.network(vni)

    def subnet6(self, wanted: str, random: int) -> str:
        """Of a network that the engine is creating."""
        if (shared := self._vacancy.claimed) is None:
            return changes.subnet6(wanted, random)
        self._declare(shared.vni, {SUBNET6: wanted} if wanted else {IPV6: "true"})
        return shared.subnet6

    def gateway6(self, subnet: str) -> str:
        """The default."""
        shared = self._vacancy.claimed
        return shared.gateway6 if shared else str(IPv6Network(subnet)[1])

    async def network(self, vni: int) -> Network:
        return changes.network(await self._read(), vni)

    async def find_network(self, subnet: str) -> int:
        """The VNI of the network with this subnet."""
        for network in (await self._read()).all.networks:
            if subnet in (network.subnet, network.subnet6):
                return network.vni
        raise Refused(f"no network has the subnet {subnet} any more")

    async def new_network(
        self, vni: int, chosen: Mapping[str, str], internal: bool = False, ipv6: tuple[str, str] = ("", "")
    ) -> Network:
        """A network that the engine is creating, with the ``chosen`` options merged over the defaults. ``ipv6``: its
        subnet and gateway.
        """
        if ipv6[0]:
            await self._change(lambda view: (changes.set_ipv6(view, vni, *ipv6, self._vacancy.network), None))
        view = await self._read()
        network = changes.network(view, vni)
        declared = replace(network, options={**self._options, **chosen}, internal=internal, subnet6=ipv6[0])
        self._declare(vni, declarations.of_driver_call(declared, chosen))
        if network.name:
            check_options(replace(network, options=dict(chosen)) if self._vacancy.claimed else network)
            return network
        check_options(declared)
        if old := hosts_that_refuse(view, declared):
            raise Refused(f"the option {MTU} needs pyconsul 0.5.0 on all hosts: upgrade the plugin on {', '.join(old)}")
        return declared

    async def set_gateway(self, vni: int, address: str) -> None:
        self._declare(vni, {GATEWAY: address})
        await self._change(lambda view: (changes.set_gateway(view, vni, address), None))

    async def add_endpoint(self, vni: int, wanted: str = "", is_ipv6: bool = False) -> str:
        """Allocates a container's address. The network may not be shared yet, or was removed while this host was
        down.
        """

        def decide(view: View) -> tuple[list[RepairWrite], Address]:
            busy = {address for of, address in self.allocations.pending() if of == vni}
            preferred = [address for of, address in reversed(self.dynamic) if of == vni]
            change, address = changes.add_endpoint(view, vni, self.host, wanted, busy, is_ipv6, preferred)
            return change, (vni, address)

        try:
            endpoint = await self._allocate(self.allocations, decide)
        except AddressInUseError:
            await self._free_stale_records(vni, wanted)
            endpoint = await self._allocate(self.allocations, decide)
        except NotSharedError:
            # Share it first: once it has a container, it cannot yield to another network of the same name.
            shared = await self._engine.network(vni)
            if shared is None:
                raise
            await self._change(lambda view: (changes.share_network(view, shared, {}), None))
            endpoint = await self._allocate(self.allocations, decide)
        self.allocations.commit(endpoint)
        if wanted:  # its container could not start again if another one got it
            self.dynamic.pop(endpoint, None)
        else:
            self.dynamic.setdefault(endpoint)
        return endpoint[1]

    async def _free_stale_records(self, vni: int, wanted: str) -> None:
        """Frees the ``wanted`` address, or else all, if it is this host's but has no interface and is not pending.

        A release is lost while the store is unavailable. ``reconcile`` comes too late for the containers that start
        with the engine, which answers no request until then.
        """
        while True:
            view = await self._read()
            unused = self._not_pending(view, vni)
            attached = await self._attached(vni)
            stale = [one for one in unused if attached is not None and one not in attached and wanted in ("", one)]
            change = self._update_endpoints(view, vni, dict.fromkeys(stale))
            if not change or await self._store.commit(change):
                return

    def _not_pending(self, view: View, vni: int) -> list[str]:
        """Call it before asking engine or kernel: an allocation may be used and forgotten after they have answered."""
        return [address for address in view.addresses(vni) if not self.allocations.is_pending((vni, address))]

    async def remove_endpoint(self, vni: int, address: str) -> None:
        if self.allocations.is_attached((vni, address)):
            return  # the release is late, and another container has the address
        if (vni, address) in self.dynamic:
            self.dynamic[vni, address] = self.dynamic.pop((vni, address))
        self.allocations.discard((vni, address))
        await self._change(lambda view: (self._update_endpoints(view, vni, {address: None}), None))

    async def release_network(self, vni: int) -> None:
        """Frees its subnet, unless it is already shared."""
        self._new_networks.discard(vni)
        found = (await self._read()).networks.get(vni)
        if found is not None and not found.name:
            await self.network_removed(vni)

    async def network_removed(self, vni: int, is_being_replaced: Callable[[], Awaitable[bool]] | None = None) -> None:
        """The user has removed it here. If other hosts' containers use it, it stays, and is created here again: at
        once, unless Compose may be about to declare it anew.

        The engine ignores errors of a removal. The containers of a host that is rebooting do not count, but they share
        the network again when they start.
        """
        self.refusals.pop(vni, None)
        self._listed.discard(vni)
        self._returning.add(vni)
        self._handled.add(vni)
        is_vacant = False
        try:
            await self._change(lambda view: (changes.remove_network(view, vni), None))
        except NetworkInUseError as reason:
            self._warn(str(reason))
            if is_being_replaced is not None and await is_being_replaced():
                is_vacant = await self._vacancy.open(reason.network)
            if is_vacant:
                self._scheduler.start(self._fill_vacancy(vni))
            else:
                await self._create(reason.network)
        finally:
            if not is_vacant:
                self._returning.discard(vni)

    async def _fill_vacancy(self, vni: int) -> None:
        """The creation fails if a user's has the name. ``reconcile`` repeats it if need be, and reports errors."""
        try:
            await self._vacancy.expire()
            with suppress(PyconsulError):
                if (network := (await self._read()).networks.get(vni)) is None:
                    return
                self._vacancy.advance(vni, Phase.PROBING)
                await self._create(network)
            self._returning.discard(vni)
            if self._vacancy.claimed:
                self._listed.add(vni)
            self._vacancy.advance(vni, Phase.FILLING)
            await wait_until(
                self._scheduler, lambda: vni in self._listed or not self._vacancy.creations, REMOVAL_SECONDS
            )
        finally:
            self._vacancy.close()
            self._returning.discard(vni)

    async def reconcile(self) -> None:
        """Shares networks that are new here or lost in the store, applies other hosts' creations and removals, frees
        leaked addresses and reconnects stopped containers. Call it after every event, and periodically.

        Raises EngineError or RetryError, after doing all that it can. It writes only if the store is unchanged since
        before the engine was queried; otherwise the next call does it.
        """
        self._handled = set(self._returning)
        view = await self._read()
        unused = {vni: self._not_pending(view, vni) for vni in view.endpoints}
        local = {one.network.vni: one for one in await self._engine.networks(view)}
        missing = view.networks.keys() - local.keys() - self._new_networks
        vanished = missing & self._listed
        self._listed = (local.keys() - self._handled) | (self._listed & self._handled)
        self._new_networks -= set(local)
        unshared = local.keys() - {network.vni for network in view.all.networks if network.name}
        self._declared = {vni: one for vni, one in self._declared.items() if vni in unshared | self._new_networks}
        self.refusals = {vni: text for vni, text in self.refusals.items() if vni in view.networks}
        conflicts = self._check_addresses(view, local)
        kept: list[str] = []
        steps: list[Step] = [partial(self._engine.reconnect, vni) for vni in local]
        steps += [partial(self._share_or_remove, view, local[vni], kept, conflicts) for vni in unshared]
        for vni in view.endpoints:
            running = local[vni].endpoints if vni in local else {}
            steps.append(partial(self._reconcile_endpoints, view, vni, {**dict.fromkeys(unused[vni]), **running}))
        # The engine stops listing a network before it tells the plugin of its removal.
        steps.append(partial(wait_until, self._scheduler, lambda: vanished <= self._handled, REMOVAL_SECONDS))
        steps += [partial(self._create_or_release, vni) for vni in missing]
        try:
            await _run_all(steps)
        finally:
            self.kept_subnets, self.conflicts = sorted(kept), conflicts

    def _check_addresses(self, view: View, local: Mapping[int, LocalNetwork]) -> set[str]:
        """Updates ``dynamic``, and returns the conflicts."""
        for vni, address in self.dynamic.keys() - self.allocations.pending():
            owner = view.addresses(vni).get(address)
            if (vni not in local and vni not in view.networks) or (owner is not None and owner.host != self.host):
                del self.dynamic[vni, address]
        conflicts = set()
        for vni, (_, running) in local.items():
            for address, container in running.items():
                if self.allocations.is_pending((vni, address)):
                    continue  # what the allocation knows is newer
                if container.is_dynamic:
                    self.dynamic.setdefault((vni, address))
                owner = view.addresses(vni).get(address)
                if owner is not None and owner.host != self.host and not view.is_former_name(owner.host, self.host):
                    hosts = f"{self.host} and on {owner.host}"
                    conflicts.add(f"containers on {hosts} have the same address {address}: restart one of them")
        return conflicts

    async def _share_or_remove(self, view: View, local: LocalNetwork, kept: list[str], conflicts: set[str]) -> None:
        """A network with running containers cannot have been removed, so the store must have lost it.

        One with stopped containers stays on this host, and its subnet is added to ``kept``, until another network takes
        its name or addresses. The first container that starts shares it again.
        """
        network, running = local
        try:
            if network.vni in view.networks or running:
                endpoints = {
                    address: ContainerEndpoint(self.host, one.id, one.names) for address, one in running.items()
                }
                await self._store.commit(changes.share_network(view, network, endpoints))
            elif await self._engine.has_stopped_containers(network.vni):
                view = await self._read()
                if changes.share_network(view, network, {}):  # only to see whether it could be shared
                    kept.append(network.subnet)
            else:
                await self.network(network.vni)  # it may be newer than the view
        except Refused as reason:
            if running:
                conflicts.add(f"the network {network.name} of {self.host} cannot be shared: {reason}")
                return
            if (shared := view.named(network.name)) and network.vni in self._declared:
                self._is_refused(self._declared[network.vni], shared)
            self._warn(f"removing the network {network.name} from this host: {reason}")
            await self._engine.remove(network.vni)
            if shared is not None:  # before Compose creates a third one
                await self._create_or_release(shared.vni)
                self._handled.add(shared.vni)

    async def _create_or_release(self, vni: int) -> None:
        network = (await self._read()).networks.get(vni)  # it may have been removed meanwhile
        if network is None or vni in self._handled:
            return
        if network.name:
            await self._create(network)
        elif network.maker == self.host:
            await self.release_network(vni)

    async def _create(self, network: Network) -> None:
        await self._engine.make(network)
        await self._engine.reconnect(network.vni)
        self._listed.add(network.vni)

    async def _reconcile_endpoints(self, view: View, vni: int, containers: Mapping[str, Container | None]) -> None:
        change = self._update_endpoints(view, vni, containers)
        if change:
            await self._store.commit(change)

    def _update_endpoints(self, view: View, vni: int, containers: Mapping[str, Container | None]) -> list[RepairWrite]:
        """None frees the address, unless the engine has just requested it."""
        known = {
            address: container
            for address, container in containers.items()
            if container is not None or not self.allocations.is_pending((vni, address))
        }
        return changes.update_endpoints(view, vni, self.host, known)

    async def _allocate(self, pending: Pending[T], decide: Decide[T]) -> T:
        """Commits an allocation and records it in ``pending``, unless it fails."""
        taken: list[T] = []

        def choose(view: View) -> tuple[list[RepairWrite], T]:
            if taken:
                pending.discard(taken.pop())
            transaction, result = decide(view)
            taken.append(result)
            pending.add(result)
            return transaction, result

        try:
            return await self._change(choose)
        except BaseException:
            if taken:
                pending.discard(taken.pop())
            raise

    async def _read(self) -> View:
        if not self.host:
            raise RetryError(
                "the plugin has not found this host's agent yet: try again, or run pyconsul docker-network status"
            )
        view = await self._store.read()
        stored = view.hosts[self.host].address
        if stored != self.address:
            raise HostConflictError(self.host, self.address, stored)
        return view

    async def _change(self, decide: Decide[T]) -> T:
        while True:
            transaction, result = decide(await self._read())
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
