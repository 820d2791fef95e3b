"""The servers in memory take a configuration."""

from pyconsul.testing.config import agent_config
from pyconsul.testing.local_thread import running_in_thread
from tests.kit.memory_thread import running_local_server
from tests.support.local_api import LocalApi, response_of
from tests.unit.testing.harness import assert_limit_of_ten_bytes


def test_a_server_in_a_thread_applies_its_settings():
    with running_local_server(agent_config(limits={"kv_max_value_size": 10})) as address:
        assert_limit_of_ten_bytes(address)


def test_prepare_callback_can_access_the_api_and_change_the_server_settings():
    def prepare(http):
        assert http.events is http.api.events
        http.configure(agent_config(limits={"kv_max_value_size": 10}))

    with running_in_thread(prepare=prepare) as running:
        assert_limit_of_ten_bytes(running.address)


async def test_response_of_helper_awaits_a_coroutine_and_returns_its_response():
    assert (await response_of(LocalApi().respond("GET", "/v1/kv/none"))).status == 404
