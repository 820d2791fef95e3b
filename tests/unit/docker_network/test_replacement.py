"""Which removals of a network may be Compose's first step in replacing it."""

import json
from urllib.parse import unquote

import pytest
from msgspec.structs import replace

from pyconsul.docker_network.engine import CONFIG_HASH, DockerEngine
from pyconsul.docker_network.known_networks import KnownNetworks
from pyconsul.docker_network.overlay.records import Network
from pyconsul.local.docker_api import Versions

SHOP = Network(7, "10.77.0.0/24", "10.77.0.1", "docker1", name="shop", labels={CONFIG_HASH: "1"})


def container(primary, *attached):
    return {"HostConfig": {"NetworkMode": primary}, "NetworkSettings": {"Networks": dict.fromkeys(attached)}}


class ScriptedEngine(DockerEngine):
    """``containers``: of the project. ``has_left``: whether one of them, or one that is gone, has just stopped."""

    api, containers, has_left = "1.44", (), False

    async def versions(self):
        return Versions(newest=self.api)

    async def request_text(self, method, path, body=None, missing=False):
        if path.startswith("/events"):
            assert '"network": ["n1"]' in unquote(path)
            return json.dumps({"Actor": {"Attributes": {"container": "c1"}}}) if self.has_left else ""
        return json.dumps(self.containers)


@pytest.mark.parametrize(
    ("facts", "labels", "expected"),
    [
        pytest.param({}, SHOP.labels, True, id="first-deployment"),
        pytest.param({}, {}, False, id="older-compose"),
        pytest.param({"api": "1.43"}, SHOP.labels, False, id="older-engine"),
        pytest.param({"has_left": True}, SHOP.labels, False, id="down"),
        pytest.param({"has_left": True, "containers": [container("a", "a")]}, SHOP.labels, True, id="disconnected"),
        pytest.param({"containers": [container("shop", "shop")]}, SHOP.labels, False, id="prune"),
        pytest.param(
            {"containers": [container("shop", "shop"), container("shop")]}, SHOP.labels, True, id="one-service"
        ),
    ],
)
async def test_only_a_removal_that_compose_may_follow_by_a_creation_counts(tmp_path, facts, labels, expected):
    engine = ScriptedEngine(str(tmp_path / "docker.sock"), KnownNetworks(tmp_path))
    vars(engine).update(facts)
    assert await engine.is_being_replaced("n1", replace(SHOP, labels=labels), 1000.0) == expected
    await engine.close()
