"""Three hosts that carry out the actions of a sequence, with the plugin or with Docker's own overlay driver."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from compat.platforms.docker_engine import package
from compat.platforms.docker_engine.engine import IMAGE, Engine, engines_on, with_cluster_store
from compat.platforms.docker_engine.plugin import NAME_SERVER, PluginHost
from compat.platforms.docker_engine.sequence_model import SUBNETS, Step
from tests.kit.processes import wait_for
from tests.support import tutorial
from tests.support.tutorial import Host

RESOLVER = """
rm -f /etc/resolv.conf
echo "nameserver $1" >/etc/resolv.conf
dnsmasq --listen-address="$1" --bind-interfaces --no-resolv --no-hosts --user=root --local=/#/ --pid-file=
"""
"""The host's name server. It answers every query with NXDOMAIN."""
CLEAR_KERNEL = """
for link in $(ip -brief link | cut -d' ' -f1 | cut -d@ -f1 | grep -vx -e lo -e ens33); do
    ip link delete "$link" || true
done
ip address flush dev lo to 169.254.0.0/16
ip neighbour flush all
for table in filter nat mangle raw; do iptables -t $table --flush; iptables -t $table --delete-chain; done
iptables --policy FORWARD ACCEPT
"""
"""The network namespace outlives a machine, but a real host boots without links and rules."""


class SequenceHost:
    """Starts its programs in the order of the systemd units: agent, plugin, engine. A failed action raises."""

    def __init__(self, engine: Engine, plugin: PluginHost | None) -> None:
        self.engine, self.host, self.plugin = engine, engine.host, plugin

    def act(self, step: Step) -> None:
        match step.kind:
            case "run":
                one = step.containers[step.name]
                self.create_missing(*one.networks)
                options = (f"--name={one.name}", "--stop-signal=KILL", *one.options())
                self.engine.docker("create", *options, IMAGE, "sleep", "3600")
                for network in one.networks[1:]:
                    self.engine.docker("network", "connect", network, one.name)
                self.engine.docker("start", one.name)
            case "connect":
                network = step.containers[step.name].networks[-1]
                self.create_missing(network)
                self.engine.docker("network", "connect", network, step.name)
            case "stop" | "start" | "restart":
                self.engine.docker(step.kind, step.name)
            case "remove":
                self.engine.docker("rm", "--force", step.name)
            case "prune":
                self.engine.docker("network", "prune", "--force")
            case "stop agent":
                self.host.agent.terminate()
            case "start agent":
                self._start_agent()
            case "restart plugin":
                if self.plugin:
                    self.plugin.restart("helper")
            case "restart engine":
                self.engine.stop()
                self._start_engine()
            case "reboot":
                self.engine.stop()
                if self.plugin:
                    self.plugin.stop_helper()
                self.host.agent.terminate()
                self._boot()
            case "power cut":
                self.host.agent.kill9()
                self._boot()

    def create_missing(self, *networks: str) -> None:
        driver = PluginHost.DRIVER if self.plugin else ("--driver=overlay",)
        for name in sorted(set(networks) - self.engine.networks()):
            ranges = (f"--subnet={SUBNETS[name]}.0/24", f"--ip-range={SUBNETS[name]}.0/25")
            self.engine.docker("network", "create", *driver, *ranges, name)

    def failed_nodes(self) -> set[str]:
        """As the leader has registered them. Their sessions have ended."""
        done = self.engine.run("busybox", "wget", "-qO-", "http://127.0.0.1:8500/v1/health/state/critical")
        return {check["Node"] for check in json.loads(done.stdout)}

    def start_docker(self) -> None:
        """With all that it needs, except the agent."""
        self._shell(RESOLVER)
        if self.plugin:
            self.plugin.flags = ("-resolve",)
            self.plugin.start_helper()
        self._start_engine()

    def _boot(self) -> None:
        self.engine.kill_machine()
        self.engine.boot_machine()
        self._shell(CLEAR_KERNEL)
        self._start_agent()
        self.start_docker()

    def _start_agent(self) -> None:
        tutorial.start(self.host)
        wait_for(f"{self.host.name} is healthy", lambda: self.host.leader() and not self.failed_nodes())

    def _start_engine(self) -> None:
        log = self.engine.log_path
        if log.exists():  # a start overwrites it
            with log.with_suffix(".earlier.log").open("a") as earlier:
                earlier.write(self.engine.log())
        self.engine.start()
        self.engine.wait_until_serving()

    def _shell(self, script: str) -> None:
        done = self.engine.run("sh", "-ec", script, "sh", self.host.address)
        assert done.returncode == 0, done.stderr


def with_plugin(host: Host) -> dict[str, object]:
    """As ``docker-network install`` writes it."""
    return {"dns": [NAME_SERVER, host.address]}


@contextlib.contextmanager
def sequence_hosts(folder: Path, age: str, has_plugin: bool) -> Iterator[dict[str, SequenceHost]]:
    """By name. Their engines, of that age, run and have an image and both networks."""
    path, image = package.fetched_engine(age), folder / "image.tar"
    package.write_image(image)
    with (
        tutorial.hosts_in_namespaces(folder) as hosts,
        engines_on(hosts, folder, path, with_plugin if has_plugin else with_cluster_store) as engines,
    ):
        tutorial.start_and_join(hosts)
        wait_for("all three vote", lambda: tutorial.all_vote(hosts[0]))
        made = [SequenceHost(engine, PluginHost(engine, folder) if has_plugin else None) for engine in engines]
        for one in made:  # one after the other: an engine does not try again to meet one that was just starting
            one.start_docker()
            one.engine.import_image(image)
        made[0].create_missing(*SUBNETS)
        for engine in engines:
            wait_for(f"{engine.host.name} has the networks", partial(_has_networks, engine))
        yield {one.host.name: one for one in made}


def _has_networks(engine: Engine) -> bool:
    return engine.networks() == set(SUBNETS)
