"""The Docker Engine of this host, by its HTTP API."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any
from urllib.parse import quote

from msgspec.structs import replace

from pyconsul_cli.docker_network.engine_api import EngineApi
from pyconsul_cli.docker_network.known import KnownNetworks
from pyconsul_cli.docker_network.overlay.changes import Container
from pyconsul_cli.docker_network.overlay.keeper import EngineAwayError, LocalNetwork
from pyconsul_cli.docker_network.overlay.records import Network
from pyconsul_cli.docker_network.overlay.view import View

DRIVER = "pyconsul"
JOIN = "vni"
"""Option for the driver's addresses: the engine is to make a network that other hosts have already."""
EVENTS = {"type": ["network", "container"], "event": ["create", "connect", "disconnect", "destroy", "rename"]}


class DockerEngine(EngineApi):
    def __init__(self, socket_path: str, known: KnownNetworks) -> None:
        super().__init__(socket_path)
        self._known = known
        self._containers: dict[tuple[str, str], Container] = {}
        """By endpoint and name, which can change."""

    async def networks(self, view: View) -> list[LocalNetwork]:
        listed = await self.ask("GET", f"/networks?filters={_filters({'driver': [DRIVER]})}")
        details = [await self.ask("GET", f"/networks/{network['Id']}", missing=True) for network in listed]
        found = []
        containers: dict[tuple[str, str], Container] = {}
        for said in filter(None, details):
            network = await self._recognise(said, view)
            if network is None:
                continue  # still being made
            endpoints = {}
            for container, endpoint in (said["Containers"] or {}).items():
                key = (endpoint["EndpointID"], endpoint["Name"])
                its = self._containers.get(key) or await self._look_at(container, network.name)
                if its is not None:
                    containers[key] = its
                for address in filter(None, (endpoint["IPv4Address"], endpoint["IPv6Address"])):
                    endpoints[address.partition("/")[0]] = its or Container("", [])
            found.append(LocalNetwork(network, endpoints))
        self._containers = containers
        return found

    async def _recognise(self, said: dict[str, Any], view: View) -> Network | None:
        """With what the engine has not told before."""
        known, stored = self._known.networks.get(said["Id"]), view.named(said["Name"])
        if known is None and stored is not None:
            subnets = {config.get("Subnet") for config in said["IPAM"]["Config"] or ()}
            known = stored if stored.subnet in subnets else None
        if known is None:
            return None
        named = replace(known, name=said["Name"], internal=said["Internal"], labels=said["Labels"] or {})
        if named != self._known.networks.get(said["Id"]):
            await asyncio.to_thread(self._known.add, said["Id"], named)
        return named

    async def network(self, vni: int) -> Network | None:
        if self._known.named(vni) is None:  # the engine tells its name only after it was made
            await self.networks(View(()))
        return self._known.named(vni)

    async def _look_at(self, container: str, network: str) -> Container | None:
        """With the names that Docker's own DNS has for it in this network. None while it is still being connected: the
        engine shows its endpoint by another id then."""
        said = await self.ask("GET", f"/containers/{container}/json", missing=True)
        if not said:
            return None
        endpoint = said["NetworkSettings"]["Networks"].get(network) or {}
        names = {said["Name"].removeprefix("/"), *(endpoint.get("Aliases") or ()), *(endpoint.get("DNSNames") or ())}
        return Container(container[:12], sorted({name.lower() for name in names}))

    async def make(self, network: Network) -> None:
        config = [{"Subnet": network.subnet, "Gateway": network.gateway, "IPRange": network.part}]
        if network.subnet6:
            config.append({"Subnet": network.subnet6, "Gateway": network.gateway6})
        wanted = {
            "Name": network.name,
            "CheckDuplicate": True,
            "Driver": DRIVER,
            "EnableIPv6": bool(network.subnet6),
            "Internal": network.internal,
            "Labels": network.labels,
            "Options": network.options,
            "IPAM": {"Driver": DRIVER, "Config": config, "Options": {JOIN: str(network.vni)}},
        }
        await self.ask("POST", "/networks/create", wanted)

    async def remove(self, vni: int) -> None:
        for network in self._known.ids(vni):
            await self.ask("DELETE", f"/networks/{network}", missing=True)

    def events(self) -> AsyncIterator[None]:
        """One for each thing that may change what ``networks`` returns; first, one when it listens. Ends or raises
        EngineAwayError when the engine ends."""
        return self.follow(f"/events?filters={_filters(EVENTS)}")


async def shared_networks(engine_socket: str, data_dir: Path) -> list[LocalNetwork]:
    """Those of this host's engine; none if there is no engine."""
    engine = DockerEngine(engine_socket, KnownNetworks(data_dir))
    try:
        return await engine.networks(View(()))
    except EngineAwayError:
        return []
    finally:
        await engine.close()


def _filters(filters: dict[str, list[str]]) -> str:
    return quote(json.dumps(filters))
