"""What the helper makes of the answers of a Docker Engine."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import msgspec
from aiohttp import web
from msgspec.structs import replace

from pyconsul.docker_network.engine import DockerEngine
from pyconsul.docker_network.known_networks import KnownNetworks
from pyconsul.docker_network.overlay.changes import Container
from pyconsul.docker_network.overlay.records import Network, Networks
from pyconsul.docker_network.overlay.view import NETWORKS, View
from pyconsul.model.kv import KVEntry

PROD = Network(7, "10.77.0.0/24", "10.77.0.1", "docker1", options={"encrypted": ""})


async def test_endpoint_has_no_dns_names_until_docker_reports_its_container(tmp_path: Path) -> None:
    """The engine shows the endpoint before it says whose it is, and names of networks only after they were made."""
    endpoint = {"EndpointID": "e1", "Name": "web", "IPv4Address": "10.77.0.2/24", "IPv6Address": "fd00:5::2/64"}
    network: dict[str, Any] = {"Id": "n1", "Name": "prod", "Internal": False, "Labels": None, "Options": None}
    network["IPAM"] = {"Config": [{"Subnet": PROD.subnet}]}
    network["Containers"] = {"ep-e1": endpoint}
    settings = {"Aliases": ["App"], "IPAMConfig": {"IPv4Address": "10.77.0.2"}}
    container = {"Name": "/web", "NetworkSettings": {"Networks": {"prod": settings}}}
    answers: dict[str, Any] = {
        "/version": {"Version": "28.5.2", "ApiVersion": "1.51", "MinAPIVersion": "1.24"},
        "/v1.51/networks": [network],
        "/v1.51/networks/n1": network,
        "/v1.51/containers/c1/json": container,
    }

    async def answer(request: web.Request) -> web.Response:
        found = answers.get(request.path)
        return web.json_response(found or {"message": "No such container"}, status=200 if found else 404)

    app = web.Application()
    app.router.add_get("/{path:.*}", answer)
    runner = web.AppRunner(app)
    await runner.setup()
    await web.UnixSite(runner, str(tmp_path / "docker.sock")).start()
    known = KnownNetworks(tmp_path)
    known.add("n1", PROD)
    engine = DockerEngine(str(tmp_path / "docker.sock"), known)

    named = await engine.network(7)
    assert named == replace(PROD, name="prod")
    (found,) = await engine.networks(View(()))
    assert found == (named, dict.fromkeys(("10.77.0.2", "fd00:5::2"), Container("", [])))
    network["Containers"] = {"c1": endpoint}
    (found,) = await engine.networks(View(()))
    assert found.endpoints == {
        "10.77.0.2": Container("c1", ["web", "app"], is_dynamic=False),
        "fd00:5::2": Container("c1", ["web", "app"], is_dynamic=True),
    }

    known.remove("n1")  # or the file is lost
    assert await engine.networks(View(())) == []
    stored = KVEntry(NETWORKS.encode(), msgspec.json.encode(Networks([named])), 0, 1, 1)
    assert await engine.networks(View([stored])) == [found]

    known.add("n1", replace(named, name="other"))  # it has that one's VNI, and must not use its segment
    assert await engine.networks(View(())) == []
    assert not known.networks

    await engine.close()
    await runner.cleanup()
