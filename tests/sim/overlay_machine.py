"""A simulated Docker host whose containers outlast a stop, and whose agent, plugin and engine fail separately."""

from collections.abc import Callable, Coroutine, Iterable
from contextlib import closing, suppress
from dataclasses import dataclass, field
from inspect import CORO_CLOSED, getcoroutinestate
from typing import Literal

import msgspec

from pyconsul.docker_network.overlay import records
from pyconsul.docker_network.overlay.changes import Container
from pyconsul.docker_network.overlay.interfaces import EngineError
from pyconsul.docker_network.overlay.names import Directory
from pyconsul.docker_network.overlay.view import HOSTS, View
from pyconsul.errors import PyconsulError, RetryError
from pyconsul.formats import FORMAT
from tests.sim.overlay_cluster import EngineNetwork, Host, Runtime, Turn

Work = Coroutine[None, None, None]


@dataclass(eq=False)
class LocalContainer:
    """``networks``: local IDs by name, 0 before the first start; none once it is removed. ``fixed``: by network."""

    names: list[str]
    networks: dict[str, int]
    fixed: dict[str, str] = field(default_factory=dict)
    restarts: bool = False
    state: Literal["stopped", "busy", "running"] = "stopped"
    starts: int = 0
    former_addresses: set[str] | None = None
    """Those that it had at its crash, while its restart policy is starting it."""

    @property
    def sandbox(self) -> str:
        return f"{self.names[0]}-{self.starts}"


class Machine(Host):
    """``cluster``: the machines whose agents form the store. ``delay_max``: of the engine between two calls."""

    def __init__(self, runtime: Runtime, name: str, address: str, cluster: list[Machine], delay_max: int) -> None:
        self.cluster, self.delay_max = cluster, delay_max
        self.has_agent = True
        self.containers: list[LocalContainer] = []
        self.to_restart: list[LocalContainer] = []
        self.first_instruction: Callable[[Machine, LocalContainer], None] = lambda *_: None
        self.saved_view = View(())
        super().__init__(runtime, name, address)

    def start_plugin(self) -> None:
        """It has only the saved view and the known networks."""
        super().start_plugin()
        self.directory = Directory(self._answers_pings, self.saved_view, self.local_endpoints, {})

    def _answers_pings(self, address: str) -> bool:
        return any(one.address == address and one.has_plugin for one in self.cluster)

    @property
    def has_plugin(self) -> bool:
        return not self.store.closed

    def reaches_store(self) -> bool:
        return self.has_agent and sum(one.has_agent for one in self.cluster) > len(self.cluster) / 2

    def running(self) -> list[LocalContainer]:
        return [one for one in self.containers if one.state == "running"]

    def addresses(self, container: LocalContainer) -> dict[str, EngineNetwork]:
        return {
            address: network
            for network in self.networks
            for address, one in network.endpoints.items()
            if one.names == container.names
        }

    def exchange(self) -> None:
        """The plugin renews its record and session, and its watch returns."""
        if self.has_plugin and self.reaches_store():
            record = records.Host(self.address, format=FORMAT, kept_subnets=self.controller.kept_subnets)
            self._change_record(value=msgspec.json.encode(record), session="session")
            self.directory.view = self.saved_view = self.runtime.view()

    def _change_record(self, **fields: object) -> None:
        key = HOSTS + self.name
        self.runtime.entries[key] = msgspec.structs.replace(self.runtime.entries[key], **fields)

    def stop_agent(self) -> None:
        self.has_agent = False
        self._change_record(session="")

    def stop_plugin(self) -> None:
        self.kill_plugin()
        self.store.closed = True

    def kill_engine(self, live_restore: bool = False) -> None:
        """It releases no address."""
        self.life += 1
        self.engine_answers = False
        self.to_restart += [one for one in self.running() if one.restarts]
        for one in self.containers:
            if not (live_restore and one.state == "running"):
                for address, network in self.addresses(one).items():
                    del network.endpoints[address]
                one.state = "stopped"
        self.networks = [one for one in self.networks if not one.deleting]

    async def stop_engine(self) -> None:
        self.engine_answers = False
        self.to_restart += [one for one in self.running() if one.restarts]
        await self.together(map(self.stop_container, self.running()))
        self.kill_engine()

    async def start_engine(self) -> None:
        """It tries once to start its containers, and answers only afterwards."""
        self.controller.engine_started()
        containers, self.to_restart = self.to_restart, []
        await self.together(map(self.start_container, containers))
        self.engine_answers = True

    def cut_power(self) -> None:
        self.kill_engine()
        self.stop_plugin()
        self.stop_agent()

    async def remove(self, network: EngineNetwork) -> None:
        """Stopped containers do not prevent it."""
        network.users = sum(one.state != "stopped" and network.shared.name in one.networks for one in self.containers)
        await super().remove(network)

    async def prune(self) -> None:
        await self.together(map(self.remove, self.networks))

    def has_stopped_containers(self, network: EngineNetwork) -> bool:
        return any(network.shared.name in one.networks for one in self.containers)

    def reconnect(self, network: EngineNetwork) -> None:
        for one in self.containers:
            if one.state == "stopped" and one.networks.get(network.shared.name, 0) not in (0, network.id):
                one.networks[network.shared.name] = network.id
                self.runtime.seen["reconnected"] += 1

    async def start_container(self, container: LocalContainer) -> None:
        if container.state == "stopped" and container.networks:
            container.state, life = "busy", self.life
            container.starts += 1
            try:
                for name in container.networks:
                    await self._join(container, name)
            except PyconsulError:
                if life == self.life:
                    await self._leave(container)
                raise
            container.state = "running"
            self.first_instruction(self, container)

    async def stop_container(self, container: LocalContainer) -> None:
        if container.state == "running":
            await self._leave(container)

    async def restart_container(self, container: LocalContainer) -> None:
        await self.stop_container(container)
        await self.start_container(container)

    async def crash_container(self, container: LocalContainer) -> None:
        """Its restart policy tries once to start it again."""
        if container.state == "running":
            before = set(self.addresses(container))
            await self._leave(container)
            await self._delay()
            if container.state == "stopped":
                container.former_addresses = before
                try:
                    await self.start_container(container)
                finally:
                    container.former_addresses = None

    def restarted_container(self, network: EngineNetwork) -> str:
        busy = [one for one in self.containers if one.state == "busy" and network.shared.name in one.networks]
        return f"id-{busy[0].names[0]}" if len(busy) == 1 and busy[0].former_addresses is not None else ""

    async def connect(self, container: LocalContainer, name: str) -> None:
        if container.state == "busy" or not container.networks or name in container.networks:
            return
        container.networks[name], life = 0, self.life
        if container.state == "running":
            container.state = "busy"
            try:
                await self._join(container, name)
            finally:
                if life == self.life:
                    container.state = "running"
                    container.networks = {name: known for name, known in container.networks.items() if known}

    async def _join(self, container: LocalContainer, name: str) -> None:
        network, seen = self.named(name), self.runtime.seen
        if network is None or container.networks[name] not in (0, network.id):
            raise EngineError("network not found")
        vni, fixed, before = network.shared.vni, container.fixed.get(name, ""), self.runtime.view()
        addresses = [await self._request_address(container, vni, fixed)]
        if vni not in before.networks:
            seen["kept network shared"] += 1
        elif fixed in before.endpoints[vni].by_address and not self.engine_answers:
            seen["stale record reused"] += 1
        if network.shared.subnet6:
            addresses.append(await self._request_address(container, vni, is_ipv6=True))
        await self._delay()
        try:
            if not network.is_known:
                raise EngineError("the plugin does not know the network")
            self.attach(vni, container.sandbox, addresses)
        except EngineError, RetryError:
            await self._release(dict.fromkeys(addresses, network))
            raise
        for address in addresses:
            network.endpoints[address] = Container(f"id-{container.names[0]}", container.names, address != fixed)
        container.networks[name] = network.id
        seen["interface"] += 1
        self.notice()

    async def _request_address(
        self, container: LocalContainer, vni: int, fixed: str = "", is_ipv6: bool = False
    ) -> str:
        store, commits = self.store, self.store.commits
        address = await self._alive(self.controller.add_endpoint(vni, fixed, is_ipv6))
        if store.commits == commits:
            assert address in (container.former_addresses or ()), "a container has got the address of a crashed one"
            self.runtime.seen["restarted without the store"] += 1
        return address

    async def _leave(self, container: LocalContainer) -> None:
        container.state, addresses = "busy", self.addresses(container)
        for address, network in addresses.items():
            del network.endpoints[address]
            self.detach(network.shared.vni, container.sandbox)
        await self._release(addresses)
        container.state = "stopped"
        self.notice()

    async def _release(self, addresses: dict[str, EngineNetwork]) -> None:
        """A call does not outlast the plugin's process."""
        controller = self.controller
        for address, network in addresses.items():
            await self._delay()
            with suppress(RetryError):
                await self._alive(controller.remove_endpoint(network.shared.vni, address))

    async def _delay(self) -> None:
        for _ in range(self.runtime.random.randint(1, self.delay_max)):
            await self._alive(Turn())

    def begin(self, work: Work) -> None:
        """In the background, unless the engine dies first."""
        life = self.life

        async def run() -> None:
            with closing(work):
                if life == self.life:
                    await work

        self.runtime.start(run())

    async def together(self, works: Iterable[Work]) -> None:
        """Until all have ended, whether they succeed or not."""
        begun = list(works)
        for work in begun:
            self.begin(work)
        while any(getcoroutinestate(work) != CORO_CLOSED for work in begun):
            await self._alive(Turn())
