"""Hosts whose engines have pyconsul's network plugin."""

import contextlib
import json
import re
import subprocess
import sys
from collections.abc import Iterator, Sequence
from functools import partial
from itertools import permutations
from pathlib import Path
from typing import IO

from compat.platforms.docker_engine.engine import Engine, engines_on
from tests.kit.processes import LOG_TAIL_LINES, wait_for, wait_for_log
from tests.support import tutorial

NAME_SERVER = "169.254.53.53"
CONFIG: dict[str, object] = {"dns": [NAME_SERVER], "live-restore": True}
READY = " Ready: "
UNINSTALL = """
mkdir /run/bin
ln -s /bin/true /run/bin/systemctl
export PATH="/run/bin:$PATH"
"$@" install -yes
"$@" uninstall -yes
"""
COMPOSE = Path(__file__).with_name("compose")
ASK_OVER_TCP = """
import dns.message, dns.query, sys
found = dns.query.tcp(dns.message.make_query(sys.argv[1], "A"), "127.0.0.11", timeout=10)
sys.exit(not found.answer)
"""
"""The engine's own name server, as programs do with ``options use-vc``."""
START = 'echo $$ >"/run/$1.pid"; shift; exec "$@"'


class PluginHost:
    """An engine and the helper beside it. ``container`` is the name of its first one."""

    DRIVER = ("--driver", "pyconsul", "--ipam-driver", "pyconsul")

    def __init__(self, engine: Engine, folder: Path) -> None:
        self.engine = engine
        self.host = engine.host
        self.docker = engine.docker
        self.container = f"on-{self.host.name}"
        self.flags: tuple[str, ...] = ()
        """Of the helper, when it starts."""
        self._log = folder / f"{self.host.name}-plugin.log"
        self._helper: subprocess.Popen[bytes] | None = None

    def start_helper(self, waits: bool = True) -> None:
        starts = self.log().count(READY)
        with self._log.open("ab") as log:
            command = [*tutorial.console_script(), "docker-network", "-log-level=DEBUG", *self.flags]
            self._helper = self.start_process("helper", command, log)
        if waits:
            wait_for_log(self, READY, count=starts + 1)

    def start_inside(self, name: str, command: Sequence[str]) -> subprocess.Popen[bytes]:
        """A program of the host in the network of its container."""
        process = self.docker("inspect", "-f", "{{.State.Pid}}", self.container)
        return self.start_process(name, ["nsenter", f"--target={process}", "--net", *command], subprocess.PIPE)

    def start_process(self, name: str, command: Sequence[str], output: int | IO[bytes]) -> subprocess.Popen[bytes]:
        """The process that is returned only waits for the one inside of the machine."""
        whole = [*self.engine.machine.prefix, "sh", "-c", START, "sh", name, *command]
        return subprocess.Popen(whole, stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.STDOUT)

    def signal(self, name: str, signal: str) -> None:
        self.engine.run("sh", "-c", f"kill -{signal} $(cat /run/{name}.pid)")

    def renew_key(self) -> None:
        """That of its encrypted networks. Returns when the others can know it."""
        before = self.key()
        self.ask_for_a_new_key()
        wait_for("there is a new key", lambda: self.key() not in ("", before))

    def ask_for_a_new_key(self) -> None:
        self.signal("helper", "HUP")

    def key(self) -> str:
        host = json.loads(self.host.succeed("kv", "get", f"docker-network/hosts/{self.host.name}"))
        return str(host.get("key", ""))

    def stop_helper(self) -> None:
        assert self._helper is not None
        self.signal("helper", "TERM")
        assert self._helper.wait(20) == 0

    def status(self, *flags: str) -> str:
        return self.engine.run(*tutorial.console_script(), "docker-network", "status", *flags).stdout

    def uninstall(self) -> None:
        """There is no systemd: the helper ends before, and ``systemctl`` does nothing."""
        self.stop_helper()
        done = self.engine.run("sh", "-ec", UNINSTALL, "sh", *tutorial.console_script(), "docker-network")
        assert done.returncode == 0, done.stderr

    def restart(self, command: str) -> None:
        """``helper`` or ``engine``; containers run on."""
        if command == "helper":
            self.stop_helper()
            self.start_helper()
        else:
            self.engine.stop()
            self.engine.start()
            self.engine.wait_until_serving()

    def lose_power(self, has_agent: bool = True) -> None:
        self.engine.kill_machine()
        if has_agent:
            self.host.agent.kill9()
        assert self._helper is not None
        self._helper.wait(20)

    def boot(self) -> None:
        self.engine.boot_machine()
        tutorial.start(self.host)
        self.start_helper()
        self.engine.start()

    def ping(self, other: str, *options: str) -> None:
        """From its container to a name or an address."""
        said = self.docker("exec", self.container, "ping", *options, "-c", "1", "-W", "10", other)
        assert "1 packets received" in said

    def shell(self, script: str) -> None:
        done = self.engine.run("sh", "-ec", script)
        assert done.returncode == 0, done.stderr

    def crash(self, container: str) -> None:
        """Kills a container's process without Docker, so that its restart policy applies."""
        self.shell(f"kill -9 {self.docker('inspect', '--format={{.State.Pid}}', container)}")

    def reaches(self, container: str, name: str) -> bool:
        """From one of its containers."""
        return self.engine.try_docker("exec", container, "ping", "-c", "1", "-W", "10", name).returncode == 0

    def compose(self, project: str, *arguments: str) -> str:
        """With ``compose/PROJECT.yaml``; what it printed."""
        done = self.engine.run(
            "docker-compose", f"--file={COMPOSE / project}.yaml", f"--project-name={project}", *arguments
        )
        assert done.returncode == 0, done.stderr
        return done.stdout

    def has_network(self, name: str) -> bool:
        return name in self.engine.networks()

    def finds(self, name: str) -> bool:
        return self.engine.try_docker("exec", self.container, "nslookup", name).returncode == 0

    def finds_over_tcp(self, name: str) -> bool:
        asking = self.start_inside("question", [sys.executable, "-c", ASK_OVER_TCP, name])
        asking.communicate(timeout=20)
        return asking.returncode == 0

    def runs_containers(self, network: str) -> bool:
        done = self.engine.try_docker("run", "--rm", f"--network={network}", "busybox", "sleep", "0")
        return done.returncode == 0

    @contextlib.contextmanager
    def without_plain_packets(self) -> Iterator[None]:
        """Of networks that are not encrypted."""
        rule = ("OUTPUT", "--protocol", "udp", "--dport", "4789", "--jump", "DROP")
        done = self.engine.run("iptables", "--wait", "--insert", *rule)
        assert done.returncode == 0, done.stderr
        yield
        self.engine.run("iptables", "--wait", "--delete", *rule)

    @contextlib.contextmanager
    def pinging(self, address: str) -> Iterator[None]:
        """From its container, many times per second, without the engine. No packet may be lost."""
        ping = self.start_inside("ping", ["busybox", "ping", "-i", "0.05", address])
        yield
        self.signal("ping", "INT")
        said = ping.communicate(timeout=20)[0].decode()
        answered = [int(number) for number in re.findall(r" seq=(\d+) ", said)]
        assert answered == list(range(len(answered))), said  # the last one may still have been on its way

    def create_network(self, name: str, *options: str) -> None:
        self.docker("network", "create", *self.DRIVER, *options, name)

    def run_container(self, network: str) -> None:
        """Its only program does not listen to other signals."""
        self.engine.run_container(self.container, network, "--restart=always", "--stop-signal=KILL")

    def start_docker(self, *arguments: str) -> subprocess.Popen[bytes]:
        return self.engine.start_docker(*arguments)

    def address(self, network: str) -> str:
        """Its container's."""
        return self.docker("inspect", "-f", f"{{{{.NetworkSettings.Networks.{network}.IPAddress}}}}", self.container)

    def subnets(self, name: str) -> str:
        """Of the networks with this name; there can be two for a moment."""
        found = self.docker("network", "ls", "-q", "--filter", f"name={name}").split()
        return self.docker("network", "inspect", "-f", "{{(index .IPAM.Config 0).Subnet}}", *found)

    def log(self) -> str:
        return self._log.read_text(errors="replace") if self._log.exists() else ""

    def show_log(self) -> None:
        print(f"--- the end of {self._log}", *self.log().splitlines()[-LOG_TAIL_LINES:], sep="\n")

    def close(self) -> None:
        self.show_log()
        if self._helper is not None:
            self._helper.kill()
            self._helper.wait()


def ping_by_name(hosts: Sequence[PluginHost]) -> None:
    for one, other in permutations(hosts, 2):
        wait_for(f"{one.container} finds {other.container}", partial(one.finds, other.container))
        one.ping(other.container)


@contextlib.contextmanager
def plugin_hosts(folder: Path, path: str, image: Path, flags: tuple[str, ...] = ()) -> Iterator[list[PluginHost]]:
    """Three joined hosts with their engines running, and an image on each. ``flags`` are those of the plugins."""
    with (
        tutorial.hosts_in_namespaces(folder) as hosts,
        engines_on(hosts, folder, path, lambda host: CONFIG) as engines,
        contextlib.ExitStack() as stack,
    ):
        tutorial.start_and_join(hosts)
        made = [PluginHost(engine, folder) for engine in engines]
        for one in made:
            stack.callback(one.close)
            one.flags = flags
            one.start_helper()
            one.engine.start()
        for one in made:
            one.engine.wait_until_serving()
            one.engine.import_image(image)
        yield made
