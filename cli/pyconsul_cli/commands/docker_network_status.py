"""``pyconsul docker-network status`` and ``forget``."""

from __future__ import annotations

import os

from pyconsul_cli.command import CliCommand, CommandError, Context, failing
from pyconsul_cli.commands.docker_network import FLAGS
from pyconsul_cli.commands.kv_get import read_keys
from pyconsul_cli.extras import needing_extra

TYPE_CHECKING = False
if TYPE_CHECKING:
    from pyconsul.client.http.client import Client
    from pyconsul.docker_network.overlay.view import View

PROBLEMS = 2
SOCKETS = tuple(flag for flag in FLAGS if flag.name in ("engine", "socket"))


def status(context: Context) -> int:
    from pyconsul.docker_network.overlay.health import find_problems

    context.no_arguments()
    view = _read(context.client())
    hosts = [["Host", "Address", "Alive", "Reaches"]]
    for name, host in sorted(view.hosts.items()):
        hosts.append([name, host.address, "yes" if view.sessions[name] else "no", ", ".join(host.reaches) or "-"])
    context.table(hosts)
    networks = [["Network", "Subnet", "Containers"]]
    for network in sorted(view.all.networks, key=lambda network: network.name):
        count = view.endpoints[network.vni].containers() if network.vni in view.endpoints else 0
        subnets = " ".join(filter(None, (network.subnet, network.subnet6)))
        networks.append([network.name or "(being made)", subnets, str(count)])
    if len(networks) > 1:
        context.out("")
        context.table(networks)
    problems = [*_local_problems(context), *find_problems(view)]
    context.lines(["", *([f"- {problem}." for problem in problems] or ["All is well"])])
    return PROBLEMS if problems else 0


def _local_problems(context: Context) -> list[str]:
    """The problems of this host that other hosts cannot see."""
    import socket
    from pathlib import Path

    from pyconsul.docker_network.installation import DAEMON, SERVICE, is_dns_configured

    problems = []
    with socket.socket(socket.AF_UNIX) as plugin:
        try:
            plugin.connect(context.flags.string("socket"))
        except OSError as error:
            problems.append(f"The plugin does not run on this host ({error.strerror}): systemctl start {SERVICE}")
    if not is_dns_configured(Path("/")):
        problems.append(
            f"Containers of this host do not find those of others by name: /{DAEMON} does not say where to ask. "
            "Run pyconsul docker-network install"
        )
    elif os.geteuid() == 0:  # entering containers' namespaces needs root
        problems += _dns_problems(context)
    return problems


def _dns_problems(context: Context) -> list[str]:
    import asyncio

    from pyconsul.docker_network.overlay.controller import EngineUnreachableError
    from pyconsul.errors import PyconsulError

    with needing_extra():
        from pyconsul.docker_network.dns_probe import find_dns_problems, list_sandboxes
    try:
        return find_dns_problems(*asyncio.run(list_sandboxes(context.flags.string("engine"))))
    except EngineUnreachableError:
        return []  # no engine, no containers
    except PyconsulError as error:
        return [f"It cannot be tried whether containers find names: {error}"]


def forget(context: Context) -> int:
    from msgspec import json

    from pyconsul.docker_network.overlay.changes import Refused, forget_host

    if len(context.args) != 1:
        raise CommandError("This command takes one argument: the name of a host", with_help=True)
    client = context.client()
    while True:
        try:
            transaction = forget_host(_read(client), context.args[0])
        except Refused as error:
            raise CommandError(str(error)) from error
        with failing("Error writing to Consul agent"):
            response = client.request(
                "PUT", "/v1/txn", body=json.encode([change.operation() for change in transaction])
            )
            if response.status != 409:  # 409: a concurrent change; retry
                response.expect_ok()
                context.out(f"{context.args[0]} is forgotten, and the addresses of its containers are free")
                return 0


def _read(client: Client) -> View:
    from pyconsul.docker.scan import decode_entries
    from pyconsul.docker_network.overlay.view import PREFIX, View
    from pyconsul.errors import DecodeError

    response = read_keys(client, PREFIX, [("recurse", "")])
    try:
        return View(() if response is None else decode_entries(response.body))
    except DecodeError as error:
        raise CommandError(f"Error querying Consul agent: {error}") from error


COMMANDS = {
    "docker-network status": CliCommand(
        status,
        sets="C",
        flags=SOCKETS,
        about="Lists the hosts that run the Docker network plugin, which other hosts each can reach, and their "
        "overlay networks. If it finds a problem, it prints the remedy and exits with 2.",
        examples=("docker-network status",),
    ),
    "docker-network forget": CliCommand(
        forget,
        sets="C",
        usage="HOST",
        about="Removes a host that will never come back from the Docker network plugin's records. This releases the "
        "IP addresses of its containers, which otherwise prevent the removal of their networks.",
        examples=("docker-network forget docker3",),
    ),
}
