"""The recipes of the Python client work with Consul's agents, which have no streams."""

import pytest

import pyconsul
from tests.kit.processes import wait_for
from tests.support.recipes import use_all_recipes

pytestmark = pytest.mark.timeout(3600)  # Consul may have to be built


@pytest.mark.slow
def test_python_client_recipes_work_with_a_consul_server(start):
    server = start(real=True)
    with pyconsul.Client(server.http_url, server.token) as client:
        use_all_recipes(client)
        with client.services.registered("shop", address="192.0.2.1", port=82, everywhere=True):
            wait_for(
                "it is listed", lambda: [each.id for each in client.services.find("shop")] == ["shop-192.0.2.1-82"]
            )
        assert client.request("GET", "/v1/agent/services").json() == {}
