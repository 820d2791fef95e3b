"""Whether containers of this host get answers about names: tried from where they ask."""

from __future__ import annotations

import re
import socket
from collections.abc import Sequence
from contextlib import ExitStack
from typing import NamedTuple

from pyconsul.dns import wire
from pyconsul.system.clock import SystemClock
from pyconsul_cli.docker_network.engine_api import EngineApi
from pyconsul_cli.docker_network.links import namespace
from pyconsul_cli.docker_network.name_server import ADDRESS, PORT

WAIT_S = 2.0
NO_QUESTION = bytes(wire.HEAD_BYTES)
"""It is refused at once."""
OUTSIDE = {"macvlan", "ipvlan"}
"""Drivers whose containers do not reach their host."""
SILENT_ENGINES = (((23, 0, 11), (24, 0, 0)), ((25, 0, 5), (26, 1, 0)))
"""From one version until before another: they pass on no question of containers in internal networks."""


class Place(NamedTuple):
    """Where a container asks: one of its processes. ``drivers``: of its networks, by name. ``is_internal``: all are."""

    process: int
    drivers: dict[str, str]
    is_internal: bool


async def look_at_places(engine_socket: str) -> tuple[list[Place], str]:
    """One for each set of networks that a running container is in, and the engine's version. Raises EngineError."""
    engine = EngineApi(engine_socket)
    try:
        networks = {network["Name"]: network for network in await engine.ask("GET", "/networks")}
        found: dict[frozenset[str], Place] = {}
        for container in await engine.ask("GET", "/containers/json"):
            names = frozenset(container["NetworkSettings"]["Networks"] or ()) & set(networks)
            if not names or names in found or any(networks[name]["Driver"] in ("host", "null") for name in names):
                continue
            said = await engine.ask("GET", f"/containers/{container['Id']}/json", missing=True)
            if said and said["State"]["Pid"]:
                drivers = {name: networks[name]["Driver"] for name in names}
                found[names] = Place(said["State"]["Pid"], drivers, all(networks[name]["Internal"] for name in names))
        return list(found.values()), (await engine.versions()).engine
    finally:
        await engine.close()


def find_problems_with_names(places: Sequence[Place], engine: str) -> list[str]:
    """For people. ``engine``: its version. Takes some seconds if something is wrong. Raises LinkError."""
    problems = []
    waiting = _waiting(places)
    blocked = {name for place in waiting for name in place.drivers if not OUTSIDE & {*place.drivers.values()}}
    if blocked:
        problems.append(
            f"Containers in {', '.join(sorted(blocked))} wait for seconds for each name: a firewall of this host drops "
            f"what they send to {ADDRESS}, port {PORT}. With ufw: ufw route allow to {ADDRESS} port {PORT}"
        )
    outside = {name for place in waiting for name, driver in place.drivers.items() if driver in OUTSIDE}
    if outside:
        problems.append(
            f"Containers in {', '.join(sorted(outside))} wait for seconds for each name, because their kind of network "
            "does not reach this host: start them with --dns=SERVER"
        )
    version = tuple(map(int, re.findall(r"\d+", engine)[:3]))
    if any(place.is_internal for place in places) and any(begin <= version < end for begin, end in SILENT_ENGINES):
        problems.append(
            f"Containers in internal networks do not find those of other hosts by name: Docker {engine} passes on no "
            "question of theirs. Update it"
        )
    return problems


def _waiting(places: Sequence[Place]) -> list[Place]:
    """Those that hear nothing. Who is refused, or has no way at all, hears so at once."""
    silent = []
    end = SystemClock.monotonic() + WAIT_S
    with ExitStack() as stack:
        asked = []
        for place in places:
            with namespace(f"/proc/{place.process}/ns/net"):
                asker = stack.enter_context(socket.socket(socket.AF_INET, socket.SOCK_DGRAM))
            try:
                asker.connect((ADDRESS, PORT))
                asker.send(NO_QUESTION)
            except OSError:
                continue
            asked.append((place, asker))
        for place, asker in asked:
            asker.settimeout(max(0.001, end - SystemClock.monotonic()))
            try:
                asker.recv(wire.PLAIN_MAX)
            except TimeoutError:
                silent.append(place)
            except OSError:
                continue
    return silent
