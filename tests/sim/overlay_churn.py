"""The actions of everyday maintenance all at once, with a failing store, slow engines and too few addresses."""

from tests.sim.overlay_machine import Machine
from tests.sim.overlay_maintenance import ON_CONTAINERS, OUTAGES, SUBNETS, Maintenance

KINDS = (*ON_CONTAINERS * 3, *OUTAGES, *("crash and outage",) * 4, *("plugin", "prune") * 2, "clone", "wait")


class Churn(Maintenance):
    """Any action may fail. Safety is checked at each step, and the names once all has settled."""

    delay_max = 20

    def live(self, actions: int) -> None:
        self.runtime.faults = self.random.choice([0.0, 0.02, 0.1])
        for _ in range(actions * 3):
            host = self.random.choice(self.hosts)
            self.act_on(host, self.random.choice(KINDS))
            self.runtime.run(self.check_safety, self.random.randrange(60))
            for one in self.hosts:
                one.exchange()
                one.notice()
        self.runtime.faults = 0.0
        self.do()
        self.bring_back(self.hosts, [])
        for host in self.hosts * 2:
            host.allocations.age()
        self.do()
        self.running = {one for host in self.hosts for one in host.running()}
        self.pruned = {(host, name) for host in self.hosts for name in SUBNETS}
        self.check_model()
        recorded = sum(len(one.by_address) for one in self.runtime.view().endpoints.values())
        assert recorded == sum(len(one.endpoints) for host in self.hosts for one in host.networks), "leaked addresses"

    def act_on(self, host: Machine, kind: str) -> None:
        """Only begins the action, and ends the host's outage."""
        containers = [one for one in host.containers if one.networks]
        is_idle = not host.is_reconciling and all(one.state != "busy" for one in containers)
        missing = [name for name in SUBNETS if not host.named(name)]
        host.has_agent = True
        if not host.has_plugin:
            host.start_plugin()
        if not host.engine_answers:
            if is_idle or self.random.random() < 0.2:
                host.kill_engine(live_restore=True)
                host.begin(host.start_engine())
        elif kind == "plugin":
            host.kill_plugin()
            host.notice()
        elif kind in ("live-restore", "engine crash"):
            host.kill_engine(kind == "live-restore")
            host.begin(host.start_engine())
        elif kind in ("engine", "reboot"):
            host.begin(host.stop_engine())
        elif kind == "agent":
            host.stop_agent()
        elif kind == "crash and outage":
            for container in self.random.sample(containers, min(2, len(containers))):
                host.begin(
                    self.random.choice((host.crash_container, host.crash_container, host.start_container))(container)
                )
            host.begin(self.lose_agent(host))
            self.runtime.run(self.check_safety, self.random.randrange(300))  # This host's next action ends the outage.
        elif kind == "power cut":
            host.cut_power()
        elif kind == "clone":
            clone = self.clone(host)
            clone.begin(clone.start_engine())
            clone.begin(clone.prune())
        elif kind == "wait":
            if is_idle:  # it stands for minutes
                host.allocations.age()
        elif kind == "prune":
            host.begin(host.prune())
        elif missing:
            subnet, subnet6 = SUBNETS[name := self.random.choice(missing)]
            host.begin(host.create(name, subnet.replace("/24", "/29"), subnet6))
        elif (kind in ("run", "duplicate") and len(containers) < 4) or not containers:
            container = self.new_container(host, lambda prefix, number: f"{prefix}{2 + number % 2}")
            host.begin(host.start_container(container))
        elif kind == "connect":
            host.begin(host.connect(self.random.choice(containers), self.random.choice(sorted(SUBNETS))))
        elif (container := self.random.choice(containers)).state == "stopped" and kind == "remove":
            container.networks = {}
        else:
            actions = {"stop": host.stop_container, "crash": host.crash_container}
            host.begin(actions.get(kind, host.restart_container)(container))

    async def lose_agent(self, host: Machine) -> None:
        """At some moment of a crash, and while a reconciliation runs."""
        host.notice()
        await self.runtime.sleep(self.random.random() * 0.15)
        host.stop_agent()
