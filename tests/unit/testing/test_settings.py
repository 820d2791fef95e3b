"""The servers in memory take a configuration, or the HttpSettings of 0.1.0."""

from __future__ import annotations

import msgspec
import pytest

from pyconsul.api.limits import HttpSettings
from pyconsul.testing.config import agent_config, apply_settings
from pyconsul.testing.local_api import LocalApi, response_of
from pyconsul.testing.local_thread import running_in_thread, running_local_server
from tests.unit.testing.harness import assert_limit_of_ten_bytes

WITHOUT_EFFECT = {"chunked_body_max", "pipelined_max"}


@pytest.mark.parametrize(
    "settings", [HttpSettings(kv_max_value_size=10), agent_config(limits={"kv_max_value_size": 10})]
)
def test_a_server_in_a_thread_applies_its_settings(settings):
    with running_local_server(settings) as address:
        assert_limit_of_ten_bytes(address)


def test_prepare_callback_can_access_the_api_and_change_the_server_settings():
    def prepare(http):
        assert http.events is http.api.events
        http.configure(HttpSettings(kv_max_value_size=10))

    with running_in_thread(prepare=prepare) as running:
        assert_limit_of_ten_bytes(running.address)


async def test_other_body_max_setting_refuses_larger_request_bodies_with_413():
    local = LocalApi(HttpSettings(other_body_max=30))
    await local.ask("PUT", "/v1/session/create", {"Name": "short"})
    assert "max size: 30 bytes" in await local.ask("PUT", "/v1/session/create", {"Name": "x" * 30}, status=413)


async def test_every_http_settings_field_has_an_effect_unless_exempt():
    local, usual = LocalApi(), HttpSettings()

    def in_effect(settings):
        apply_settings(local.app, settings)
        return local.api.config, local.api.other_body_max, local.app.settings

    def other(value):
        others = {bool: not value, str: "deny", list: ["10.0.0.0/8"], dict: {"a": "b"}}
        return others.get(type(value), 7)

    changed = {name: HttpSettings(**{name: other(value)}) for name, value in msgspec.structs.asdict(usual).items()}
    assert {name for name, each in changed.items() if in_effect(each) == in_effect(usual)} == WITHOUT_EFFECT


async def test_response_of_helper_awaits_a_coroutine_and_returns_its_response():
    assert (await response_of(LocalApi().respond("GET", "/v1/kv/none"))).status == 404
