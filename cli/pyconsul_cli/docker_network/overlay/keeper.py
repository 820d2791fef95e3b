"""Keeps one host's engine and the shared networks in step. All waiting is for the ``Store`` and the ``Engine``.

The engine asks for addresses, and tells what it gives back and removes. It tells neither the names of networks and
containers, nor is it told of what happens on other hosts: that is what ``compare`` is for.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from ipaddress import IPv4Network
from types import MappingProxyType
from typing import NamedTuple, Protocol, TypeVar

from msgspec.structs import replace

from pyconsul.docker.damage import Change
from pyconsul.errors import PyconsulError
from pyconsul_cli.docker_network.overlay import changes
from pyconsul_cli.docker_network.overlay.changes import Container, InUseError, NotSharedError, Refused
from pyconsul_cli.docker_network.overlay.pools import free_vni
from pyconsul_cli.docker_network.overlay.records import Endpoint, Network
from pyconsul_cli.docker_network.overlay.view import View

T = TypeVar("T")
Decide = Callable[[View], tuple[list[Change], T]]
Step = Callable[[], Awaitable[None]]


class EngineError(PyconsulError):
    """The engine did not do it, or cannot be reached."""


class EngineAwayError(EngineError):
    """It cannot be reached."""


class LocalNetwork(NamedTuple):
    """A shared network as this host's engine has it. ``endpoints``: the running containers, by address."""

    network: Network
    endpoints: dict[str, Container]


class Store(Protocol):
    async def read(self) -> View:
        """Nothing older than the call. Raises RetryError also when it is not shown everything."""

    async def commit(self, transaction: Sequence[Change]) -> bool:
        """False: a key has changed, and nothing was done. Raises RetryError when it may have been done or not."""


class Engine(Protocol):
    """Raises EngineError."""

    async def networks(self, view: View) -> list[LocalNetwork]:
        """``view``: by which those are recognised that this host has forgotten."""

    async def network(self, vni: int) -> Network | None:
        """As this host remembers it, once it has a name. An engine that starts its containers does not answer yet."""

    async def make(self, network: Network) -> None: ...

    async def remove(self, vni: int) -> None: ...


class Keeper:
    """``say`` gets what the administrator should know. ``options``: what this host's new networks have unless their
    makers choose. Raises Refused for what the engine asks, RetryError when the store does not answer."""

    def __init__(
        self,
        host: str,
        pool: IPv4Network,
        store: Store,
        engine: Engine,
        say: Callable[[str], None],
        options: Mapping[str, str] = MappingProxyType({}),
    ) -> None:
        self._options = options
        self._host = host
        self._pool = pool
        self._store = store
        self._engine = engine
        self._say = say
        # What the engine has asked for lately. Only the rest can have been left behind.
        self._new_networks: set[int] = set()
        self._new_endpoints: set[tuple[int, str]] = set()
        self._old_endpoints: set[tuple[int, str]] = set()

    def engine_started(self) -> None:
        """The one before gets nothing done any more."""
        for asked in (self._new_networks, self._new_endpoints, self._old_endpoints):
            asked.clear()

    def time_passes(self) -> None:
        """Call it every few minutes. What was asked for before the last call and is in no container yet is left behind:
        an engine that gets no IPv6 address for a container does not give back the other one."""
        self._new_endpoints -= self._old_endpoints
        self._old_endpoints = set(self._new_endpoints)

    async def add_network(self, random: int, subnet: str = "", part: str = "") -> Network:
        """For a user's; it has no name yet. ``random`` has RANDOM_BITS."""

        found: dict[int, Network] = {}

        def decide(view: View) -> tuple[list[Change], int]:
            vni = free_vni(random, {*view.networks, *self._new_networks})
            change, added = changes.add_network(view, self._host, self._pool, (subnet, part), vni)
            found[added.vni] = added
            return change, added.vni

        return found[await self._take(self._new_networks, decide)]

    async def network(self, vni: int) -> Network:
        return changes.network(await self._store.read(), vni)

    async def find_network(self, subnet: str) -> int:
        """The number of the one with this subnet."""
        for network in (await self._store.read()).all.networks:
            if subnet in (network.subnet, network.subnet6):
                return network.vni
        raise Refused(f"no network has the subnet {subnet} any more")

    async def made_network(self, vni: int, chosen: Mapping[str, str]) -> Network:
        """One that the engine is making, with the options that its maker has ``chosen``, and others."""
        network = await self.network(vni)
        return network if network.name else replace(network, options={**self._options, **chosen})

    async def set_gateway(self, vni: int, address: str) -> None:
        await self._change(lambda view: (changes.set_gateway(view, vni, address), None))

    async def set_ipv6(self, vni: int, subnet: str, gateway: str) -> None:
        await self._change(lambda view: (changes.set_ipv6(view, vni, subnet, gateway), None))

    async def add_endpoint(self, vni: int, wanted: str = "", is_ipv6: bool = False) -> str:
        """An address for a container. Its network may not be shared yet, or was removed while this host was off."""

        def decide(view: View) -> tuple[list[Change], tuple[int, str]]:
            busy = {address for of, address in self._new_endpoints if of == vni}
            change, address = changes.add_endpoint(view, vni, self._host, wanted, busy, is_ipv6)
            return change, (vni, address)

        try:
            return (await self._take(self._new_endpoints, decide))[1]
        except NotSharedError:
            # With a container in it, a network could not give way any more to another one with the same name.
            shared = await self._engine.network(vni)
            if shared is None:
                raise
            await self._change(lambda view: (changes.share_network(view, shared, {}), None))
            return (await self._take(self._new_endpoints, decide))[1]

    async def remove_endpoint(self, vni: int, address: str) -> None:
        for asked in (self._new_endpoints, self._old_endpoints):
            asked.discard((vni, address))
        await self._change(lambda view: (self._update_endpoints(view, vni, {address: None}), None))

    async def network_given_up(self, vni: int) -> None:
        """Its addresses are free again, unless it got as far as being shared."""
        self._new_networks.discard(vni)
        found = (await self._store.read()).networks.get(vni)
        if found is not None and not found.name:
            await self.network_removed(vni)

    async def network_removed(self, vni: int) -> None:
        """By the user of this host. While containers of others use it, it stays, and ``compare`` makes it again."""
        try:
            await self._change(lambda view: (changes.remove_network(view, vni), None))
        except InUseError as reason:
            self._say(str(reason))

    async def compare(self) -> None:
        """Shares what is new here, or what the store has lost, makes and removes what was made and removed elsewhere,
        and frees what was left behind. Call it after every event, and from time to time. Raises EngineError and
        RetryError, after having done whatever can be done.

        It changes the store only if that is still as it was before the engine was asked. Else it is for the next call.
        """
        view = await self._store.read()
        local = {one.network.vni: one for one in await self._engine.networks(view)}
        self._new_networks -= set(local)
        unshared = local.keys() - {network.vni for network in view.all.networks if network.name}
        steps: list[Step] = [partial(self._share_or_remove, view, local[vni]) for vni in unshared]
        for vni in view.networks.keys() - local.keys() - self._new_networks:
            steps.append(partial(self._make_or_give_up, vni))
        for vni in view.endpoints:
            steps.append(partial(self._compare_endpoints, view, vni, local[vni].endpoints if vni in local else {}))
        await _all(steps)

    async def _share_or_remove(self, view: View, local: LocalNetwork) -> None:
        """Nobody could remove a network with containers in it: the store has lost that."""
        network, running = local
        try:
            if network.vni in view.networks or running:
                endpoints = {address: Endpoint(self._host, *container) for address, container in running.items()}
                await self._store.commit(changes.share_network(view, network, endpoints))
            else:
                await self.network(network.vni)  # it may be newer than the view
        except Refused as reason:
            if running:
                self._say(f"remove the containers of {network.name} on this host, which cannot be shared: {reason}")
            else:
                self._say(f"removing the network {network.name} from this host: {reason}")
                await self._engine.remove(network.vni)

    async def _make_or_give_up(self, vni: int) -> None:
        network = (await self._store.read()).networks.get(vni)  # it may have been removed meanwhile
        if network is not None and network.name:
            await self._engine.make(network)
        elif network is not None and network.maker == self._host:
            await self.network_given_up(vni)

    async def _compare_endpoints(self, view: View, vni: int, running: dict[str, Container]) -> None:
        stored = view.endpoints[vni].by_address
        change = self._update_endpoints(view, vni, {**dict.fromkeys(stored), **running})
        if change:
            await self._store.commit(change)
        for address in running.keys() & stored.keys():
            host = stored[address].host
            if host != self._host and (vni, address) not in self._new_endpoints:
                self._say(f"containers here and on {host} have the same address {address}: restart one of them")

    def _update_endpoints(self, view: View, vni: int, containers: Mapping[str, Container | None]) -> list[Change]:
        """None: the address is free, unless the engine has just asked for it."""
        known = {
            address: container
            for address, container in containers.items()
            if container is not None or (vni, address) not in self._new_endpoints
        }
        return changes.update_endpoints(view, vni, self._host, known)

    async def _take(self, new: set[T], decide: Decide[T]) -> T:
        """What was decided is among the ``new`` ones from then on, unless it fails."""
        taken: set[T] = set()

        def choose(view: View) -> tuple[list[Change], T]:
            new.difference_update(taken)
            taken.clear()
            transaction, answer = decide(view)
            taken.add(answer)
            new.add(answer)
            return transaction, answer

        try:
            return await self._change(choose)
        except BaseException:
            new.difference_update(taken)
            raise

    async def _change(self, decide: Decide[T]) -> T:
        while True:
            transaction, answer = decide(await self._store.read())
            if not transaction or await self._store.commit(transaction):
                return answer


async def _all(steps: Sequence[Step]) -> None:
    """One after the other, whatever happens to those before. Raises the first error."""
    errors = []
    for step in steps:
        try:
            await step()
        except PyconsulError as error:
            errors.append(error)
    if errors:
        raise errors[0]
