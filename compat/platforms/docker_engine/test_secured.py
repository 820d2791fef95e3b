"""Networks with a cluster that ``pyconsul secure`` has made: by ``--cluster-store`` and by the plugin."""

import contextlib
import json
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from compat.platforms.docker_engine import package
from compat.platforms.docker_engine.engine import Engine, engines_on
from compat.platforms.docker_engine.plugin import NAME_SERVER, PluginHost, ping_by_name
from compat.platforms.docker_engine.tutorial_steps import register, send_large_values, share_a_network
from compat.platforms.real_links.link import RealLinks
from tests.kit.processes import run_command, wait_for, wait_for_log
from tests.support import tutorial
from tests.support.tutorial import Host

pytestmark = [pytest.mark.slow, pytest.mark.access_control]

ENGINE_RULES = 'key_prefix "docker/" { policy = "write" } session_prefix "" { policy = "write" }'
PLUGIN_RULES = """
key_prefix "docker-network/" { policy = "write" }
session_prefix "" { policy = "write" }
agent_prefix "" { policy = "read" }
"""


def configuration(host: Host, folder: Path) -> Path:
    """The host's copy of what is for /etc/pyconsul.d."""
    return folder / host.name / "etc/pyconsul.d"


def start_secured(hosts: list[Host], folder: Path) -> None:
    """Their commands use HTTPS and the operator's token."""
    addresses = [f"-host={host.name}={host.address}" for host in hosts]
    assert run_command("secure", *addresses, str(folder)).returncode == 0
    variables = {
        "CONSUL_HTTP_ADDR": "https://127.0.0.1:8501",
        "CONSUL_HTTP_TOKEN": (folder / "operator.token").read_text().strip(),
        "CONSUL_CACERT": "tls/ca.pem",
    }
    for host in hosts:
        own = configuration(host, folder)
        environment = [f"{name}={value}" for name, value in variables.items()]
        host.prefix = [*host.prefix, "env", f"--chdir={own}", *environment]
        host.agent.command = [*host.prefix, *tutorial.console_script(), "agent"]
        host.agent.arguments = ["-config-dir=.", f"-data-dir={host.agent.data_dir}"]
        host.agent.start(wait=False)
    for host in hosts:
        wait_for(f"{host.name} has a leader", host.leader)


def make_token(host: Host, name: str, rules: str) -> str:
    host.succeed("acl", "policy", "create", f"-name={name}", f"-rules={rules}")
    return str(json.loads(host.succeed("acl", "token", "create", f"-policy-name={name}", "-format=json"))["SecretID"])


@pytest.fixture
def engines(tmp_path: Path) -> Iterator[list[Engine]]:
    folder = tmp_path / "secured"

    def config(host: Host) -> dict[str, object]:
        tls = configuration(host, folder) / "tls"
        files = {"cacertfile": tls / "ca.pem", "certfile": tls / "agent.pem", "keyfile": tls / "agent.pem"}
        return {
            "cluster-store": "consul://127.0.0.1:8501",
            "cluster-advertise": "ens33:2375",
            "cluster-store-opts": {f"kv.{name}": str(path) for name, path in files.items()},
            "dns": [NAME_SERVER],
        }

    path = package.fetched_engine("old")
    with tutorial.hosts_in_namespaces(tmp_path) as hosts, engines_on(hosts, tmp_path, path, config) as made:
        start_secured(hosts, folder)
        for engine in made:
            engine.variables["CONSUL_HTTP_TOKEN"] = make_token(engine.host, engine.host.name, ENGINE_RULES)
        yield made


def test_docker_engines_share_cluster_store_and_plugin_networks_through_a_tls_secured_cluster(
    real_links: RealLinks, engines: list[Engine], tmp_path: Path
) -> None:
    send_large_values(engines, real_links)
    register(engines[:2], tmp_path / "image.tar")
    share_a_network(engines[:2])

    token = tmp_path / "docker-network.token"
    token.write_text(make_token(engines[0].host, "docker-network", PLUGIN_RULES))
    with contextlib.ExitStack() as stack:
        hosts = [PluginHost(engine, tmp_path) for engine in engines[:2]]
        for host in hosts:
            stack.callback(host.close)
            authority = configuration(host.host, tmp_path / "secured") / "tls/ca.pem"
            host.flags = ("-http-addr=https://127.0.0.1:8501", f"-ca-file={authority}", f"-token-file={token}")
            host.start_helper()
        # wireguard-go answers through the device at which a packet has arrived, and the simulated links only receive.
        hosts[0].create_network("by_plugin", "--opt=encrypted=false")
        for number, host in enumerate(hosts):
            host.container = f"secured-{number}"
            wait_for("the network is there", partial(host.has_network, "by_plugin"))
            host.run_container("by_plugin")
        ping_by_name(hosts)
        follow_a_service_through_a_change_of_the_token(hosts[0], token)


def follow_a_service_through_a_change_of_the_token(host: PluginHost, token_file: Path) -> None:
    """The agent syncs a service with the token that has registered it, which is then deleted."""

    def status_in_catalog() -> str:
        checks = host.host.succeed("watch", "-type=checks", "-service=web")
        return next((one["Status"] for one in json.loads(checks) if one["CheckID"] == "app:web:container"), "")

    def replace_token(name: str) -> str:
        token_file.write_text(
            secret := make_token(host.host, name, f'{PLUGIN_RULES} service "web" {{ policy = "write" }}')
        )
        return secret

    host.docker(
        "run", "--detach", "--name=app", "--network=by_plugin", "-l=pyconsul.service.web=80", "busybox", "httpd", "-f"
    )
    wait_for_log(host, "token may not register the service web of the container app")
    first = replace_token("first")
    wait_for("the service passes", lambda: status_in_catalog() == "passing")
    replace_token("second")
    accessor = json.loads(host.host.succeed("acl", "token", "read", "-self", f"-token={first}", "-format=json"))
    host.host.succeed("acl", "token", "delete", f"-accessor-id={accessor['AccessorID']}")
    host.docker("pause", "app")
    wait_for("the service fails", lambda: status_in_catalog() == "critical")
    host.docker("rm", "--force", "app")
    wait_for("the service is removed", lambda: not status_in_catalog())
