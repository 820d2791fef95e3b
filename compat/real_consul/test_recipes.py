"""The recipes of the Python client work with Consul's agents, which have no streams."""

import pytest

import pyconsul
from tests.support.recipes import use_all_recipes

pytestmark = pytest.mark.timeout(3600)  # Consul may have to be built


@pytest.mark.slow
def test_python_client_recipes_work_with_a_consul_server(start):
    server = start(real=True)
    with pyconsul.Client(server.http_url, server.token) as client:
        use_all_recipes(client)
