"""The recipes of the Python client work with Consul's agents, which have no streams."""

import pytest

import pyconsul
from tests.support.example_service import three_copies
from tests.support.recipes import use_all_recipes

pytestmark = pytest.mark.timeout(3600)  # Consul may have to be built


@pytest.mark.slow
def test_python_client_recipes_work_with_a_consul_server(start):
    server = start(real=True)
    with pyconsul.Client(server.http_url, server.token) as client:
        use_all_recipes(client)


@pytest.mark.consensus
@pytest.mark.soak
@pytest.mark.usefixtures("reference_only")
def test_example_service_survives_fault_injection_with_consul_agents(consul, tmp_path):
    """An agent of Consul 1.12 that cannot look up a token reports it as unknown, which ends the service."""
    with three_copies(tmp_path, (consul,)) as nemesis:
        nemesis.run_all(rounds=1)
