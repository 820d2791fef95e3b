"""What the helper makes of the answers of a Docker Engine."""

import asyncio
import json
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import msgspec
import pytest
from aiohttp import web
from msgspec.structs import replace

from pyconsul.docker_network.engine import DockerEngine
from pyconsul.docker_network.known_networks import KnownNetworks
from pyconsul.docker_network.overlay.changes import Container
from pyconsul.docker_network.overlay.compose import COMPOSE_ONE_OFF, COMPOSE_PROJECT, CONFIG_HASH
from pyconsul.docker_network.overlay.records import Network, Networks
from pyconsul.docker_network.overlay.view import NETWORKS, View
from pyconsul.model.kv import KVEntry

PROD = Network(7, "10.77.0.0/24", "10.77.0.1", "docker1", options={"encrypted": ""})


SHOP = replace(PROD, name="prod", labels={COMPOSE_PROJECT: "shop", CONFIG_HASH: "1"})
SERVICE = {COMPOSE_PROJECT: "shop", COMPOSE_ONE_OFF: "False"}
ENDPOINT = {"EndpointID": "e1", "Name": "web", "IPv4Address": "10.77.0.2/24", "IPv6Address": "fd00:5::2/64"}
SETTINGS = {"Aliases": ["App"], "IPAMConfig": {"IPv4Address": "10.77.0.2"}}


class FakeDocker:
    """A Docker Engine with the network n1, and the running container c1 in it. It records the POST requests."""

    def __init__(self) -> None:
        self.network: dict[str, Any] = {"Id": "n1", "Name": "prod", "Internal": False, "Labels": None}
        self.network |= {
            "IPAM": {"Config": [{"Subnet": PROD.subnet}], "Options": {"vni": "7"}},
            "Containers": {"c1": ENDPOINT},
        }
        self.container: dict[str, Any] = {"Id": "c1", "Name": "/web", "Labels": {}, "State": "running"}
        self.container |= {"HostConfig": {"NetworkMode": "prod"}, "NetworkSettings": {"Networks": {"prod": SETTINGS}}}
        self.has_container = True
        self.posted: list[tuple[str, Any]] = []
        self.events: list[bytes] = []
        self.others: list[dict[str, Any]] = []
        self.locked: set[str] = set()
        """The containers whose inspection gets no answer."""
        self.root = ""

    def set_state(self, state: str, is_connected: bool) -> None:
        self.network["Containers"] = {"c1": ENDPOINT} if is_connected and state == "running" else {}
        self.container |= {"State": state, "NetworkSettings": {"Networks": {"prod": SETTINGS} if is_connected else {}}}

    async def answer(self, request: web.Request) -> web.Response:
        path = request.path.removeprefix("/v1.51")
        if request.method == "POST":
            self.posted.append((path, await request.json()))
            return web.json_response({})
        if path == "/events":
            return web.Response(body=b"".join(self.events))
        if path.split("/")[-2] in self.locked:
            await asyncio.Event().wait()
        answers = {
            "/info": {"DockerRootDir": self.root},
            "/version": {"Version": "28.5.2", "ApiVersion": "1.51", "MinAPIVersion": "1.24"},
            "/networks": [self.network],
            "/networks/n1": self.network,
            "/containers/json": [self.container] * self.has_container + self.others,
        }
        if self.has_container:
            answers["/containers/c1/json"] = self.container | {"Config": {"Labels": self.container["Labels"]}}
        return web.json_response(answers.get(path, {"message": "not found"}), status=200 if path in answers else 404)


@pytest.fixture
def docker():
    return FakeDocker()


@pytest.fixture
def known(tmp_path: Path):
    made = KnownNetworks(tmp_path)
    made.add("n1", PROD)
    return made


@pytest.fixture
async def engine(docker, known, tmp_path: Path):
    app = web.Application()
    app.router.add_route("*", "/{path:.*}", docker.answer)
    runner = web.AppRunner(app, handler_cancellation=True)
    await runner.setup()
    await web.UnixSite(runner, str(tmp_path / "docker.sock")).start()
    made = DockerEngine(str(tmp_path / "docker.sock"), known)
    yield made
    await made.close()
    await runner.cleanup()


async def test_endpoint_has_no_dns_names_until_docker_reports_its_container(docker, known, engine) -> None:
    """The engine shows the endpoint before it says whose it is, and names of networks only after they were made."""
    docker.network["Containers"] = {"ep-e1": ENDPOINT}
    named = await engine.network(7)
    assert named == replace(PROD, name="prod")
    (found,) = await engine.networks(View(()))
    assert found == (named, dict.fromkeys(("10.77.0.2", "fd00:5::2"), Container("", [])))
    docker.network["Containers"] = {"c1": ENDPOINT}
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


async def test_copy_of_a_network_has_all_its_labels(docker, engine) -> None:
    await engine.make(SHOP)
    assert [body["Labels"] for _, body in docker.posted] == [SHOP.labels]


@pytest.fixture
def service(docker):
    """Makes the container a service of the Compose project that declares the network."""
    docker.network["Labels"], docker.container["Labels"] = SHOP.labels, SERVICE


@pytest.mark.parametrize("project", ["shop", "other"])
@pytest.mark.parametrize("state", ["running", "created", "exited"])
async def test_disconnected_service_gets_its_settings_back_when_its_network_is_removed(
    docker, engine, service, state, project
):
    docker.container["Labels"] = SERVICE | {COMPOSE_PROJECT: project}
    docker.set_state(state, is_connected=True)
    await engine.networks(View(()))
    docker.set_state("exited", is_connected=False)
    await engine.networks(View(()))
    assert not await engine.restore_services(PROD.vni + 1)
    assert not docker.posted
    assert await engine.restore_services(PROD.vni)
    ((path, body),) = docker.posted
    assert (path, body["Container"]) == ("/networks/prod/connect", "c1")
    assert {field: body["EndpointConfig"][field] for field in SETTINGS} == SETTINGS


@pytest.mark.parametrize(
    ("labels", "state", "is_connected"),
    [
        (SERVICE | {COMPOSE_ONE_OFF: "True"}, "exited", False),
        (SERVICE, "running", False),
        (SERVICE, "exited", True),
    ],
    ids=["of-compose-run", "running", "still-connected"],
)
async def test_removal_of_a_network_connects_no_other_container(docker, engine, service, labels, state, is_connected):
    docker.container["Labels"] = labels
    await engine.networks(View(()))
    docker.set_state(state, is_connected)
    assert not await engine.restore_services(PROD.vni)
    assert not docker.posted


async def test_removal_of_a_network_that_compose_has_not_created_connects_no_service(docker, engine):
    docker.container["Labels"] = SERVICE
    await engine.networks(View(()))
    docker.set_state("exited", is_connected=False)
    assert not await engine.restore_services(PROD.vni)
    assert not docker.posted


@pytest.mark.parametrize("event", ["container-removed", "runs-without-the-network", "plugin-removes-the-network"])
async def test_settings_of_a_service_are_forgotten_when_it_no_longer_needs_them(docker, engine, service, event):
    await engine.networks(View(()))
    if event == "plugin-removes-the-network":
        await engine.remove(PROD.vni)
    else:
        docker.set_state("running" if event == "runs-without-the-network" else "exited", is_connected=False)
        docker.has_container = event != "container-removed"
        await engine.networks(View(()))
    docker.has_container = True
    docker.set_state("exited", is_connected=False)
    assert not await engine.restore_services(PROD.vni)
    assert not docker.posted


async def test_an_event_with_a_megabyte_of_labels_arrives_whole(docker, engine) -> None:
    docker.events = [b"x" * 1_000_000 + b"\n", b"{}\n"]
    assert [line async for line in engine.events()] == [b"", *docker.events]


@pytest.mark.virtual_time
@pytest.mark.parametrize(
    ("state", "network", "locked", "expected"),
    [
        pytest.param("created", "prod", {"c1"}, "c1", id="alone"),
        pytest.param("created", "prod", {"other"}, "", id="another-starts-between-two-restarts"),
        pytest.param("created", "prod", {"c1", "other"}, "", id="another-starts-too"),
        pytest.param("created", "n1", {"c1", "other"}, "", id="another-starts-with-the-networks-id"),
        pytest.param("created", "bridge", {"c1", "other"}, "c1", id="another-starts-elsewhere"),
        pytest.param("running", "bridge", {"c1", "other"}, "", id="another-is-being-connected"),
        pytest.param("running", "prod", {"c1", "other"}, "c1", id="another-is-stopping"),
        pytest.param("created", "prod", set(), "", id="engine-without-locks"),
    ],
)
async def test_a_request_for_an_address_counts_as_a_crashed_containers_only_if_no_other_could_have_made_it(
    docker, engine, state, network, locked, expected
):
    await engine.network(7)
    docker.set_state("restarting", is_connected=True)
    docker.others = [{"Id": "other", "State": state, "NetworkSettings": {"Networks": {network: {}}}}]
    docker.locked = locked
    assert await engine.restarted_container(7, {"c1"}) == expected
    assert await engine.restarted_container(7, {"stranger"}) == ""


@pytest.mark.virtual_time
async def test_the_starting_services_of_a_network_are_its_stopped_containers_that_answer_no_inspection(docker, engine):
    await engine.network(7)
    docker.others = [
        {"Id": name, "Names": [f"/{name}"], "State": "created", "NetworkSettings": {"Networks": {network: {}}}}
        for name, network in (("starts", "prod"), ("waits", "prod"), ("elsewhere", "bridge"))
    ]
    docker.locked = {"c1", "starts", "elsewhere"}
    assert await engine.starting_services([7]) == ["/starts"]


@pytest.mark.parametrize("file", ["readable", "missing", "changed"])
async def test_a_removal_by_up_is_recognised_by_the_engines_files_and_any_doubt_is_logged_and_stops_nothing(
    docker, engine, service, tmp_path, caplog, file
):
    await engine.network(7)
    await engine.restore_services(7)
    removal = {
        "Type": "network",
        "Action": "destroy",
        "timeNano": 1_800_000_000 * 10**9,
        "Actor": {"Attributes": {"name": "prod"}},
    }
    created = datetime.fromtimestamp(removal["timeNano"] / 1e9, UTC).isoformat()
    docker.events, docker.root = [json.dumps(removal).encode()], str(tmp_path)
    (folder := tmp_path / "containers/c1").mkdir(parents=True)
    if file != "missing":
        (folder / "config.v2.json").write_text(json.dumps({"Created" if file == "readable" else "Made": created}))
    assert await engine.was_removed_by_up(7) == (file == "readable")
    assert ("Cannot tell whether Compose" in caplog.text) == (file != "readable")
