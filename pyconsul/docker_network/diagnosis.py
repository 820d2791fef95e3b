"""Finds the containers of this host that the plugin has kept from starting, or that cannot resolve all names."""

from __future__ import annotations

import asyncio
import re
import shlex
from pathlib import Path
from typing import Any

from pyconsul.docker_network.engine import DRIVER, filters
from pyconsul.docker_network.engine_api import EngineApi
from pyconsul.docker_network.name_server import ADDRESS
from pyconsul.docker_network.overlay.view import View
from pyconsul.docker_network.report import Report

NETWORK_ERROR = re.compile(rf"{DRIVER}|IpamDriver|NetworkDriver|remote: |network \w+ not found")
NDOTS = re.compile(r"^options\b.*\bndots:0*[1-9]", re.MULTILINE)
LIMITS = {
    "dns": f"With --dns, containers of other hosts are not found, unless {ADDRESS} is the first server",
    "ndots": "With the DNS option ndots, containers of other hosts are found only as NAME.NETWORK",
    "link": "The alias of a --link to a container of another host does not resolve; a --network-alias would",
    "replica": "A name that containers share with those of other hosts resolves here only to the local ones",
}
"""Docker's embedded DNS answers these lookups itself, or sends them elsewhere."""

Inspected = dict[str, Any]


async def diagnose_containers(engine_socket: str, view: View) -> Report:
    """Raises EngineError."""
    engine = EngineApi(engine_socket, may_activate=False)
    try:
        networks = await engine.request("GET", f"/networks?filters={filters({'driver': [DRIVER]})}")
        names = [network["Name"] for network in networks]
        if not names:
            return Report()
        listed = await engine.request("GET", f"/containers/json?all=1&filters={filters({'network': names})}")
        paths = [f"/containers/{container['Id']}/json" for container in listed]
        containers = [found for path in paths if (found := await engine.request("GET", path, missing=True))]
    finally:
        await engine.close()
    return await asyncio.to_thread(diagnose, containers, view)


def diagnose(containers: list[Inspected], view: View) -> Report:
    """A failed start is a problem if Docker should keep the container running. Otherwise its user has seen it."""
    report = Report()
    own = {container["Id"][:12] for container in containers}
    remote = {
        view.networks[vni].name: {
            name for one in endpoints.by_address.values() if one.container not in own for name in one.names
        }
        for vni, endpoints in view.endpoints.items()
    }
    affected: dict[str, list[str]] = {limit: [] for limit in LIMITS}
    for container in sorted(containers, key=lambda container: container["Name"]):
        name, state = container["Name"].removeprefix("/"), container["State"]
        if state["Running"]:
            for limit in _limits(container, remote):
                affected[limit].append(name)
        elif NETWORK_ERROR.search(state.get("Error") or ""):
            restarts = container["HostConfig"]["RestartPolicy"]["Name"] not in ("", "no")
            text = f"The container {name} could not start ({state['Error'].strip()}): docker start {shlex.quote(name)}"
            (report.problems if restarts else report.notes).append(text)
    report.notes += [
        f"{LIMITS[limit]}. This concerns: {', '.join(names)}" for limit, names in affected.items() if names
    ]
    return report


def _limits(container: Inspected, remote: dict[str, set[str]]) -> set[str]:
    """``remote``: the names of other hosts' containers, by network."""
    limits = set()
    servers = container["HostConfig"].get("Dns") or [ADDRESS]
    if servers[0] != ADDRESS:
        limits.add("dns")
    if NDOTS.search(_resolv_conf(container)):
        limits.add("ndots")
    for network, endpoint in container["NetworkSettings"]["Networks"].items():
        others = remote.get(network, set())
        links = [link.lower().removeprefix("/").partition(":") for link in endpoint.get("Links") or ()]
        if any(target in others and alias not in ("", target) for target, _, alias in links):
            limits.add("link")
        if others & {name.lower() for name in [container["Name"][1:], *(endpoint.get("Aliases") or ())]}:
            limits.add("replica")
    return limits


def _resolv_conf(container: Inspected) -> str:
    """It has the options of the host and of daemon.json, too."""
    try:
        return Path(container["ResolvConfPath"]).read_text("utf-8", "replace")
    except OSError:  # without root, or the container has just ended
        return " ".join(["options", *(container["HostConfig"].get("DnsOptions") or ())])
