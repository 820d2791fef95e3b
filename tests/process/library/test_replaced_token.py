"""Both clients pick up a replaced token file: in requests, streams, locks and registrations."""

import asyncio
import os
from contextlib import ExitStack

import pytest

import pyconsul
from tests.kit.processes import MANAGEMENT, acl_flags, call_api, wait_for, whole_cluster

pytestmark = pytest.mark.access_control

RULES = """
key_prefix "" { policy = "write" }
session_prefix "" { policy = "write" }
service "shop" { policy = "write" }
"""


@pytest.fixture(scope="module")
def agent(tmp_path_factory):
    with whole_cluster(tmp_path_factory.mktemp("cluster"), 1, acl_flags(), MANAGEMENT) as cluster:
        call_api(cluster.agents[0], "PUT", "/v1/acl/policy", {"Name": "shop", "Rules": RULES})
        yield cluster.agents[0]


@pytest.fixture
def admin(agent):
    with pyconsul.Client(agent.http_url, MANAGEMENT) as client:
        client.kv["shop/pool"] = "1"
        yield client


class TokenFile:
    def __init__(self, agent, path):
        self._agent, self.path = agent, path
        self._token = self._new()
        path.write_text(self._token["SecretID"] + "\n")

    def _new(self):
        return call_api(self._agent, "PUT", "/v1/acl/token", {"Policies": [{"Name": "shop"}]})

    def replace(self, template="{new}\n"):
        """Writes a new token into the file, and deletes the old one."""
        old, self._token = self._token, self._new()
        self.path.write_text(template.format(old=old["SecretID"], new=self._token["SecretID"]))
        call_api(self._agent, "DELETE", f"/v1/acl/token/{old['AccessorID']}")


@pytest.fixture
def token_file(agent, tmp_path, monkeypatch):
    monkeypatch.setenv("CONSUL_HTTP_TOKEN_FILE", str(tmp_path / "token"))
    return TokenFile(agent, tmp_path / "token")


def status_in_catalog(agent):
    return [check["Status"] for check in call_api(agent, "GET", "/v1/health/checks/shop")]


def test_a_blocking_clients_recipes_go_on_with_the_new_token(agent, admin, token_file):
    with pyconsul.Client(agent.http_url) as client, ExitStack() as recipes:
        lock = recipes.enter_context(client.lock("lock"))
        view = recipes.enter_context(client.kv_view("shop/"))
        registration = recipes.enter_context(client.services.registered("shop", port=80, ttl_s=600))
        wait_for("it is listed", lambda: status_in_catalog(agent) == ["passing"])
        token_file.replace()
        admin.kv["shop/pool"] = "2"
        assert any(each["shop/pool"].text == "2" for each in view.watch())
        assert client.kv.entry("lock").session == lock.session and lock.held
        registration.drain()
        wait_for(
            "the drain reaches the catalog before the next heartbeat", lambda: status_in_catalog(agent) == ["critical"]
        )
    assert admin.kv.entry("lock") is None or not admin.kv.entry("lock").session


async def test_an_asyncio_clients_settings_and_requests_go_on_with_the_new_token(agent, admin, token_file):
    async with pyconsul.AsyncClient(agent.http_url) as client, client.settings("shop/", dict) as settings:
        await asyncio.to_thread(token_file.replace)
        await client.kv.put("shop/pool", "2")
        async for value in settings.watch():
            if value == {"pool": "2"}:
                break
        assert settings.error is None


@pytest.mark.parametrize("template", ["", "{old}\n{new}\n", "{new:.10}"], ids=["empty", "appended", "half written"])
def test_a_client_recovers_from_a_wrong_token_file(agent, admin, token_file, template):
    with pyconsul.Client(agent.http_url) as client:
        token_file.replace(template)
        with pytest.raises(pyconsul.PermissionDenied):
            client.kv.get("shop/pool")
        token_file.replace()
        assert client.kv["shop/pool"] == b"1"


def test_a_token_file_that_is_a_pipe_is_not_read_again(agent, admin, token_file):
    with pyconsul.Client(agent.http_url) as client:
        token_file.replace()
        token_file.path.unlink()
        os.mkfifo(token_file.path)
        with pytest.raises(pyconsul.PermissionDenied):
            client.kv.get("shop/pool")
