"""Containers resolve ``web.service.consul``: by the plugin alone, or as docs/docker/dns-in-containers.md says."""

import json
import re
import shlex
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from compat.platforms.docker_engine import package
from compat.platforms.docker_engine.engine import Engine, engines_on
from compat.platforms.docker_engine.plugin import NAME_SERVER, PluginHost
from pyconsul.docker_network.installation import UNIT
from tests.kit.processes import wait_for
from tests.support import netns, tutorial
from tests.support.procedure import Procedure

pytestmark = pytest.mark.slow

AGENT, USUAL_SERVER = netns.ADDRESSES[0], netns.ADDRESSES[2]
NAMES = {"web.service.consul": AGENT, "www.example.org": "192.0.2.7"}
PLACEHOLDERS = {"192.168.10.1": USUAL_SERVER, "eth0": "ens33", "my-app": "busybox"}
SETUP = "Make the agent the containers' DNS server"
DNSMASQ = "dnsmasq --bind-interfaces --no-resolv --no-hosts --user=root --pid-file=/run/dnsmasq.pid"
OTHER_CLUSTER = (
    "pyconsul agent -dev -node=other -bind=127.0.0.1 -dns-port=8653 -http-port=8553 -grpc-port=-1 -server-port=8353 "
    "-serf-lan-port=8354 -serf-wan-port=-1"
)
"""A second agent on a host, which has no services but its own ``consul``."""
WITHOUT_SYSTEMD = 'mkdir -p /run/bin; ln -sf /bin/true /run/bin/systemctl; export PATH="/run/bin:$PATH"'


def page(heading: str) -> Procedure:
    return Procedure("docker/dns-in-containers.md", heading, Path(), PLACEHOLDERS)


def shell(engine: Engine, script: str) -> str:
    program = shlex.join(tutorial.console_script())
    done = engine.run("sh", "-ec", f'pyconsul() {{ {program} "$@"; }}\n{script}')
    assert done.returncode == 0, done
    return done.stdout


@pytest.fixture
def engines(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[list[Engine]]:
    """The first host's agent has the page's settings. The third host is the network's usual DNS server."""
    path = package.fetched_engine(getattr(request, "param", "current"))
    package.write_image(tmp_path / "image.tar")
    (tmp_path / "dns.hcl").write_text(page(SETUP).configuration("recursors"))
    with tutorial.hosts_in_namespaces(tmp_path) as hosts, engines_on(hosts, tmp_path, path, lambda _: {}) as made:
        hosts[0].agent.arguments = [*hosts[0].agent.arguments, f"-config-file={tmp_path / 'dns.hcl'}"]
        tutorial.start_and_join(hosts)
        outside = "--host-record=www.example.org,192.0.2.7 --local=/#/"
        shell(made[2], f"{DNSMASQ} --listen-address={USUAL_SERVER} {outside}")
        for engine in made:
            shell(engine, f"rm -f /etc/resolv.conf; echo nameserver {USUAL_SERVER} >/etc/resolv.conf")
        setup = page(SETUP)
        setup.shows("register", shell(made[0], setup.command("register")))
        wait_for("the service is in the catalog", lambda: "web" in hosts[0].succeed("catalog", "services"))
        yield made


def start(engine: Engine, folder: Path) -> None:
    engine.start()
    engine.wait_until_serving()
    engine.import_image(folder / "image.tar")


def resolved(engine: Engine, command: str, names: dict[str, str] = NAMES) -> dict[str, str]:
    """The addresses that the C library finds for the names. ``command`` starts a container, up to its program."""
    script = "".join(f"ping -c 1 -w 1 {name} & " for name in names) + "wait"
    printed = shell(engine, f"{command} sh -c {shlex.quote(script)}")
    return dict(re.findall(r"PING (\S+) \((\S+)\)", printed))


def in_network(network: str, options: str = "") -> str:
    return f"docker run --rm --network={network} {options} busybox"


def in_compose(engine: Engine, file: str) -> str:
    shell(engine, f"echo {shlex.quote(file)} >/run/compose.yaml")
    return "docker-compose --file=/run/compose.yaml --project-name=shop run --rm --no-TTY app"


@pytest.mark.parametrize(("engines", "in_internal"), [("ordinary", NAMES), ("current", {})], indirect=["engines"])
def test_containers_resolve_services_and_other_names_with_the_agent_in_daemon_json(
    engines: list[Engine], in_internal: dict[str, str], tmp_path: Path
) -> None:
    engine, setup = engines[0], page(SETUP)
    engine.config = json.loads(setup.configuration('"dns"'))
    start(engine, tmp_path)
    setup.shows("nslookup", shell(engine, setup.command("nslookup")))
    assert resolved(engine, in_network("bridge")) == NAMES

    for network, options, expected in (("own", (), NAMES), ("inner", ("--internal",), in_internal)):
        engine.docker("network", "create", *options, network)
        engine.run_container(f"{network}-peer", network)
        found = resolved(engine, in_network(network), {**NAMES, f"{network}-peer": ""})
        assert found.pop(f"{network}-peer")
        assert found == expected

    from_another_host = partial(engines[1].run, "busybox", "nslookup", "-type=a", "web.service.consul", AGENT)
    assert from_another_host().returncode == 0
    with page("Who can reach the DNS port") as firewall:
        for protocol in ("udp", "tcp"):
            shell(engine, firewall.command(protocol))
    assert from_another_host().returncode != 0
    for network in ("bridge", "own"):
        assert resolved(engine, in_network(network)) == NAMES


def test_single_containers_and_compose_services_resolve_services_with_their_own_dns_option(
    engines: list[Engine], tmp_path: Path
) -> None:
    engine, options = engines[0], page("Which containers get the names")
    start(engine, tmp_path)
    assert list(resolved(engine, in_network("bridge"))) == ["www.example.org"]
    assert resolved(engine, in_network("bridge", options.span("--dns"))) == NAMES
    assert resolved(engine, in_compose(engine, options.configuration("dns:"))) == NAMES

    engine.stop()
    engine.config = json.loads(page(SETUP).configuration('"dns"'))
    start(engine, tmp_path)
    assert resolved(engine, in_compose(engine, "services: {app: {image: busybox}}")) == NAMES


def install(host: PluginHost, command: str) -> None:
    """Gives the engine and the plugin the settings that the command writes, for their next start."""
    shell(host.engine, f"{WITHOUT_SYSTEMD}; {command} -yes")
    host.engine.config = json.loads(shell(host.engine, "cat /etc/docker/daemon.json"))
    host.flags = tuple(re.findall(r"-resolve=\w+", shell(host.engine, f"cat /{UNIT}")))


def test_plugin_resolves_services_without_set_up_unless_the_network_is_internal_or_the_host_has_another_cluster(
    engines: list[Engine], tmp_path: Path
) -> None:
    """The second host's agent has the default settings, and its resolver does not know the domain ``consul``."""
    host = PluginHost(engines[1], tmp_path)
    install(host, "pyconsul docker-network install")
    try:
        host.start_helper()
        start(host.engine, tmp_path)
        host.create_network("prod_net")
        host.create_network("inner", "--internal")
        host.docker("network", "create", "own")
        for network in ("prod_net", "own", "bridge"):
            wait_for(f"names resolve in {network}", lambda at=network: resolved(host.engine, in_network(at)) == NAMES)
        assert resolved(host.engine, in_network("inner")) == {}
        host.run_container("prod_net")
        assert host.finds_over_tcp("web.service.consul")

        shell(host.engine, f"exec >/run/other.log 2>&1; {OTHER_CLUSTER} &")
        shell(host.engine, f"{DNSMASQ} --listen-address=127.0.0.1 --server=/consul/127.0.0.1#8653")
        shell(host.engine, "echo nameserver 127.0.0.1 >/etc/resolv.conf")
        its_server = {"consul.service.consul": "127.0.0.1"}
        in_prod_net = partial(resolved, host.engine, in_network("prod_net"))
        wait_for("the other cluster answers", lambda: in_prod_net(its_server) == its_server)
        assert in_prod_net({"web.service.consul": AGENT}) == {}
    finally:
        host.close()


def test_containers_in_plugin_networks_resolve_services_through_the_agent_or_the_hosts_resolver(
    engines: list[Engine], tmp_path: Path
) -> None:
    """The first host lists its agent in daemon.json. The second host resolves ``consul`` itself, with dnsmasq."""
    hosts = [PluginHost(engine, tmp_path) for engine in engines[:2]]
    forwarding = Procedure("use-with/dnsmasq.md", "dnsmasq", tmp_path).configuration().strip()
    with page("With pyconsul's network plugin") as plugin:
        command, daemon_json = plugin.command("install"), plugin.configuration(NAME_SERVER)
    for host in hosts:
        install(host, command)
    shell(engines[0], f"echo {shlex.quote(daemon_json)} >/etc/docker/daemon.json")
    install(hosts[0], command)
    shell(engines[1], f"{DNSMASQ} --listen-address=127.0.0.1 --{forwarding} --server={USUAL_SERVER}")
    shell(engines[1], "echo nameserver 127.0.0.1 >/etc/resolv.conf")
    try:
        for host in hosts:
            host.start_helper()
            start(host.engine, tmp_path)
        hosts[0].create_network("prod_net")
        for host in hosts:
            wait_for("the network is there", partial(host.has_network, "prod_net"))
            host.run_container("prod_net")
        for host, other in (hosts, hosts[::-1]):
            wait_for("the other host's container resolves", partial(host.finds, other.container))
            for network in ("prod_net", "bridge"):
                assert resolved(host.engine, in_network(network)) == NAMES
    finally:
        for host in hosts:
            host.close()
