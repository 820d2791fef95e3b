"""Probes DNS from the network namespaces of this host's containers."""

import re
import socket
from collections.abc import Sequence
from contextlib import ExitStack
from typing import NamedTuple

from pyconsul.dns import wire
from pyconsul.docker_network.engine import endpoints_of
from pyconsul.docker_network.engine_api import EngineApi
from pyconsul.docker_network.links import namespace
from pyconsul.docker_network.name_server import ADDRESS, PORT
from pyconsul.system.clock import SystemClock

WAIT_SECONDS = 2.0
NO_QUESTION = bytes(wire.HEADER_BYTES)
"""A DNS message without a question. It serves as a probe, because the server rejects it at once."""
OUTSIDE = {"macvlan", "ipvlan"}
"""Drivers whose containers cannot reach their host."""
SILENT_ENGINES = (((23, 0, 11), (24, 0, 0)), ((25, 0, 5), (26, 1, 0)))
"""Half-open ranges of engine versions that forward no DNS questions from internal networks."""


class Sandbox(NamedTuple):
    """A container's network namespace, identified by the PID of one of its processes.

    ``drivers`` maps the names of the container's networks to their drivers. ``is_internal`` says whether all of these
    networks are internal.
    """

    process: int
    drivers: dict[str, str]
    is_internal: bool


async def list_sandboxes(engine_socket: str) -> tuple[list[Sandbox], str]:
    """Returns the container namespaces to probe, and the Docker Engine's version. Raises EngineError.

    One running container is chosen for each distinct combination of networks.
    """
    engine = EngineApi(engine_socket, may_activate=False)
    try:
        networks = {network["Name"]: network for network in await engine.request("GET", "/networks")}
        found: dict[frozenset[str], Sandbox] = {}
        for container in await engine.request("GET", "/containers/json"):
            names = frozenset(endpoints_of(container)) & set(networks)
            if not names or names in found or any(networks[name]["Driver"] in ("host", "null") for name in names):
                continue
            inspected = await engine.request("GET", f"/containers/{container['Id']}/json", missing=True)
            if inspected and inspected["State"]["Pid"]:
                drivers = {name: networks[name]["Driver"] for name in names}
                found[names] = Sandbox(
                    inspected["State"]["Pid"], drivers, all(networks[name]["Internal"] for name in names)
                )
        return list(found.values()), (await engine.versions()).engine
    finally:
        await engine.close()


def find_dns_problems(sandboxes: Sequence[Sandbox], engine: str) -> list[str]:
    """Probes the plugin's DNS server from each container namespace, and returns the problems with their remedies.

    ``engine`` is the Docker Engine's version. The call takes seconds if something is wrong. Raises LinkError.
    """
    problems = []
    timed_out = _timed_out(sandboxes)
    blocked = {name for sandbox in timed_out for name in sandbox.drivers if not OUTSIDE & {*sandbox.drivers.values()}}
    if blocked:
        problems.append(
            f"Containers in {', '.join(sorted(blocked))} wait for seconds for each name: a firewall of this host drops "
            f"what they send to {ADDRESS}, port {PORT}. With ufw: ufw route allow to {ADDRESS} port {PORT}"
        )
    outside = {name for sandbox in timed_out for name, driver in sandbox.drivers.items() if driver in OUTSIDE}
    if outside:
        problems.append(
            f"Containers in {', '.join(sorted(outside))} wait for seconds for each name, because their kind of network "
            "does not reach this host: start them with --dns=SERVER"
        )
    version = tuple(map(int, re.findall(r"\d+", engine)[:3]))
    if any(sandbox.is_internal for sandbox in sandboxes) and any(
        begin <= version < end for begin, end in SILENT_ENGINES
    ):
        problems.append(
            f"Containers in internal networks do not find those of other hosts by name: Docker {engine} passes on no "
            "question of theirs. Update it"
        )
    return problems


def _timed_out(sandboxes: Sequence[Sandbox]) -> list[Sandbox]:
    """Sends a DNS probe from each container namespace, and returns the namespaces in which it times out.

    A refused connection or a missing route is not a problem, because such a lookup fails at once.
    """
    silent = []
    end = SystemClock.monotonic() + WAIT_SECONDS
    with ExitStack() as stack:
        probes = []
        for sandbox in sandboxes:
            with namespace(f"/proc/{sandbox.process}/ns/net"):
                sock = stack.enter_context(socket.socket(socket.AF_INET, socket.SOCK_DGRAM))
            try:
                sock.connect((ADDRESS, PORT))
                sock.send(NO_QUESTION)
            except OSError:
                continue
            probes.append((sandbox, sock))
        for sandbox, sock in probes:
            sock.settimeout(max(0.001, end - SystemClock.monotonic()))
            try:
                sock.recv(wire.PLAIN_MAX)
            except TimeoutError:
                silent.append(sandbox)
            except OSError:
                continue
    return silent
