"""Three simulated Docker hosts run one Compose project, against a model of what its users expect."""

from __future__ import annotations

from collections.abc import Coroutine
from contextlib import suppress
from typing import NamedTuple

from pyconsul.docker_network.engine import CONFIG_HASH
from pyconsul.docker_network.overlay.options import ENCRYPTED, MTU
from pyconsul.errors import PyconsulError
from tests.sim.overlay_cluster import TURNS_PER_SECOND, NameConflictError
from tests.sim.overlay_machine import LocalContainer, Machine
from tests.sim.overlay_maintenance import Maintenance

VERSIONS = ("2.26", "2.40", "5")
"""The first compares no declarations and repeats no creation. The last creates networks concurrently."""
ROUNDS = 6


class Declaration(NamedTuple):
    subnet: str = ""
    subnet6: str = ""
    options: tuple[tuple[str, str], ...] = ()
    internal: bool = False
    label: str = ""


File = dict[str, Declaration]
CHANGES = [{"subnet": "10.8.0.0/24"}, {"options": ((ENCRYPTED, "true"),)}, {"options": ((MTU, "1400"),)}]


class ComposeLife(Maintenance):
    """The first host keeps its container in the ``shared`` networks. Each other host also has a network of its own."""

    def live(self, actions: int) -> None:
        self.version = self.random.choice(VERSIONS)
        self.not_compared = set()
        """The networks that have reappeared just after Compose had looked for them."""
        self.shared: File = {}
        for number, name in enumerate(
            self.random.sample(("back", "data", "front", "tools"), self.random.randint(1, 4))
        ):
            subnet, subnet6 = (
                self.random.choice(("", f"10.9.{number}.0/24")),
                self.random.choice(("", "::/64", f"fd00:{number + 1}::/64")),
            )
            self.shared[name] = Declaration(subnet, subnet6, internal=self.random.random() < 0.3)
        self.deploy_all()
        for _ in range(ROUNDS):
            action = self.random.choice([self.redeploy, self.redeploy, self.change_a_setting, self.restore])
            self.log.append(f"{self.version}: {action.__name__}")
            action()
            self.check_deployments()

    def file(self, host: Machine) -> File:
        return self.shared | ({} if host is self.hosts[0] else {f"own-{host.name}": Declaration()})

    def deploy_all(self) -> None:
        for host in self.hosts:
            assert self.run_together(self.up(host, self.file(host))) == []

    def redeploy(self) -> None:
        """Perhaps with another label, which is no reason to fail."""
        hosts = self.random.sample(self.hosts[1:], self.random.choice((1, 2)))
        self.runtime.seen["two at once"] += len(hosts) > 1
        if self.random.random() < 0.3:
            name = self.random.choice(sorted(self.shared))
            self.shared[name] = self.shared[name]._replace(label=str(len(self.log)))
        assert self.run_together(*(self.down_and_up(host, self.file(host)) for host in hosts)) == []

    def change_a_setting(self) -> None:
        host, name = self.random.choice(self.hosts[1:]), self.random.choice(sorted(self.shared))
        change = self.random.choice([*CHANGES, {"internal": not self.shared[name].internal}])
        file = self.file(host) | {name: self.shared[name]._replace(**change)}
        self.not_compared.clear()
        errors = self.run_together(self.random.choice((self.up, self.down_and_up))(host, file))
        if name in self.not_compared:
            errors = self.run_together(self.up(host, file))
        if self.version != VERSIONS[0]:
            assert errors and all(f"the network {name} was declared on {host.name} with" in one for one in errors)
            assert set(host.controller.refusals.values()) == set(errors)
            self.runtime.seen["was declared"] += 1
            assert all(map(host.named, self.shared)), "a network has not come back"
        assert self.run_together(self.down_and_up(host, self.file(host))) == []

    def restore(self) -> None:
        """Of a backup from before all networks were created again."""
        self.backup = dict(self.runtime.entries)
        for host in self.hosts:
            self.run_together(self.down_project(host))
        for host in self.hosts:
            self.run_together(self.down_project(host))
        self.deploy_all()
        deployed = self.runtime.view().networks.keys()
        self.restore_the_store()
        self.runtime.seen["displaced"] += self.runtime.view().networks.keys().isdisjoint(deployed)
        self.settle(lambda: None)
        self.do()
        assert self.runtime.view().networks.keys() == deployed

    def run_together(self, *works: Coroutine[None, None, None]) -> list[str]:
        """Returns their errors. All hosts reconcile meanwhile, as after changes of the store."""
        errors: list[str] = []
        left = list(works)

        async def run(work: Coroutine[None, None, None]) -> None:
            await self.collect(errors, work)
            left.remove(work)

        async def watch(host: Machine) -> None:
            while left:
                with suppress(PyconsulError):
                    await host.reconcile()
                await self.runtime.sleep(self.random.choice((0.01, 0.3)))

        self.do(*map(run, works), *map(watch, self.hosts))
        return errors

    @staticmethod
    async def collect(errors: list[str], work: Coroutine[None, None, None]) -> None:
        try:
            await work
        except PyconsulError as error:
            errors.append(str(error))

    async def down_and_up(self, host: Machine, file: File) -> None:
        await self.down_project(host)
        await self.runtime.sleep(self.random.choice((0.01, 0.2, 0.9, 1.0, 1.1, 3)))
        await self.up(host, file)

    async def down_project(self, host: Machine) -> None:
        """The plugin cannot tell that from a replacement if the containers have stopped long ago."""
        await self.remove_containers(host)
        is_unclear = self.version != VERSIONS[0] and self.random.random() < 0.7
        await host.together(host.remove(one, is_unclear) for name in self.file(host) if (one := host.named(name)))

    async def remove_containers(self, host: Machine) -> None:
        await host.together(map(host.stop_container, host.containers))
        host.containers.clear()

    async def up(self, host: Machine, file: File) -> None:
        await self.remove_containers(host)
        names = self.random.sample(sorted(file), len(file))
        if self.version == VERSIONS[-1]:
            errors: list[str] = []
            await host.together(self.collect(errors, self.ensure(host, name, file[name])) for name in names)
            if errors:
                raise PyconsulError(errors[0])
        else:
            for name in names:
                await self.ensure(host, name, file[name])
        host.containers.append(container := LocalContainer([f"on-{host.name}", "api"], dict.fromkeys(names, 0)))
        await host.start_container(container)

    async def ensure(self, host: Machine, name: str, wanted: Declaration) -> None:
        labels = {} if self.version == VERSIONS[0] else {CONFIG_HASH: repr(wanted)}
        if (found := host.named(name)) and found.shared.labels != labels:
            await host.remove(found, is_being_replaced=True)
        await self.runtime.sleep(0.02)
        if host.named(name):
            self.not_compared |= set() if found else {name}
            return
        try:
            await host.create(name, wanted.subnet, wanted.subnet6, dict(wanted.options), labels, wanted.internal)
        except NameConflictError:
            if self.version == VERSIONS[0]:
                raise
            if self.version == VERSIONS[1]:
                await self.ensure(host, name, wanted)
            elif not found:
                self.not_compared.add(name)

    def check_safety(self) -> None:
        if (now := (self.runtime.index, self.runtime.seen["interface"])) != self._checked:
            self._checked = now
            self.check_addresses()

    def check_deployments(self) -> None:
        """All containers have the alias api, so it leads to those of the first network: internal ones come last."""
        assert not self.conflicts() and not any(host.controller.refusals for host in self.hosts)
        assert [len(host.running()) for host in self.hosts] == [1, 1, 1]
        view = self.runtime.view()
        for name, declared in self.shared.items():
            stored = view.named(name)
            assert (stored.internal, stored.options) == (declared.internal, {})
            assert view.endpoints[stored.vni].containers() == len(self.hosts)
        for host in self.hosts:
            file = self.file(host)
            first = min(file, key=lambda name: (file[name].internal, name))
            address, network = self.random.choice(sorted(host.addresses(host.containers[0]).items()))
            for name, meant in (("api", first), *((f"api.{name}", name) for name in file)):
                found = host.directory.find_addresses(network.shared.vni, address, name)
                assert set(found) == set(view.addresses(view.named(meant).vni))
            self.runtime.seen["alias in two networks"] += len(self.shared) > 1


class SlowEngines(ComposeLife):
    """They take seconds to begin the plugin's creations, which then seem blocked. Deployments may fail."""

    def live(self, actions: int) -> None:
        self.version = self.random.choice(VERSIONS[1:])
        self.not_compared = set()
        self.shared = {"front": Declaration()}
        self.deploy_all()
        for _ in range(ROUNDS):
            host = self.random.choice(self.hosts[1:])
            host.make_delay = self.random.randrange(3 * TURNS_PER_SECOND)
            self.run_together(self.down_and_up(host, self.file(host)))
