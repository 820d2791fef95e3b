"""Three simulated Docker hosts run one Compose project, against a model of what its users expect."""

from collections.abc import Coroutine
from contextlib import suppress
from typing import NamedTuple

from pyconsul.docker_network.overlay.compose import CONFIG_HASH
from pyconsul.docker_network.overlay.options import ENCRYPTED, MTU
from pyconsul.errors import PyconsulError
from tests.sim.overlay_cluster import NameConflictError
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
OPTIONS = [{"options": ((ENCRYPTED, "true"),)}, {"options": ((MTU, "1400"),)}]


class ComposeLife(Maintenance):
    """The first host creates the ``shared`` networks. Each other host also has a network of its own."""

    def live(self, actions: int) -> None:
        self.version = self.random.choice(VERSIONS)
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
            action = self.random.choice(
                [self.redeploy] * 2 + [self.prune, self.declare_another_setting, self.change_a_setting, self.restore]
            )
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

    def prune(self) -> None:
        """The networks that other hosts use are there when the prune returns."""
        host = self.random.choice(self.hosts)

        async def prune_and_up() -> None:
            await self.remove_containers(host)
            await host.prune()
            assert all(map(host.named, self.shared)), "a network has not come back"
            await self.up(host, self.file(host))

        assert self.run_together(prune_and_up()) == []
        self.runtime.seen["pruned"] += 1

    def with_another_setting(self) -> File:
        name = self.random.choice(sorted(self.shared))
        before = self.shared[name]
        change = self.random.choice(
            [*OPTIONS, {"subnet": f"10.8.{len(self.log)}.0/24"}, {"internal": not before.internal}]
        )
        return {name: before._replace(**change)}

    def declare_another_setting(self) -> None:
        """One host deploys a changed file while the others run. That succeeds, and the networks stay as they are."""
        host = self.random.choice(self.hosts)
        before = list(map(self.runtime.view().named, self.shared))
        deploy = self.random.choice((self.up, self.down_and_up))
        assert self.run_together(deploy(host, self.file(host) | self.with_another_setting())) == []
        assert list(map(self.runtime.view().named, self.shared)) == before
        self.runtime.seen["setting kept"] += 1

    def change_a_setting(self) -> None:
        """Follows the advice of ``status``: stop the containers on all hosts, then run down and up on one."""
        self.shared |= self.with_another_setting()
        self.run_together(*(host.stop_container(host.containers[0]) for host in self.hosts))
        first = self.random.choice(self.hosts)
        assert self.run_together(self.down_and_up(first, self.file(first))) == []
        self.deploy_all()
        self.runtime.seen["setting changed"] += 1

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
        await self.runtime.sleep(self.random.choice((0, 0.01, 0.2, 1)))
        await self.up(host, file)

    async def down_project(self, host: Machine) -> None:
        await self.remove_containers(host)
        await host.together(host.remove(one) for name in self.file(host) if (one := host.named(name)))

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
        found = host.named(name)
        if found and labels and found.shared.labels and found.shared.labels != labels:
            await host.remove(found)
        await self.runtime.sleep(0.02)
        if host.named(name):
            return
        try:
            await host.create(name, wanted.subnet, wanted.subnet6, dict(wanted.options), labels, wanted.internal)
        except NameConflictError:
            if self.version == VERSIONS[0]:
                raise
            if self.version == VERSIONS[1]:
                await self.ensure(host, name, wanted)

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
            assert (stored.internal, stored.options) == (declared.internal, dict(declared.options))
            assert declared.subnet in ("", stored.subnet)
            assert view.endpoints[stored.vni].containers() == len(self.hosts)
        for host in self.hosts:
            file = self.file(host)
            first = min(file, key=lambda name: (file[name].internal, name))
            address, network = self.random.choice(sorted(host.addresses(host.containers[0]).items()))
            for name, meant in (("api", first), *((f"api.{name}", name) for name in file)):
                found = host.directory.find_addresses(network.shared.vni, address, name)
                assert set(found) == set(view.addresses(view.named(meant).vni))
            self.runtime.seen["alias in two networks"] += len(self.shared) > 1
