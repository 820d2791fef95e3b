"""The Docker page finds the engines' keys wherever and whenever they appear, and the damage among them."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.kit.processes import MANAGEMENT, AgentProcess
from tests.ui.seeding import DN, DOCKER_KEYS, ENGINES, LOCK_FLAGS, get, put, put_many, register_engine, session
from tests.ui.site_under_test import BrowserTab
from tests.ui.with_acls import cluster_with_acls, open_as, token_with

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = [pytest.mark.slow, pytest.mark.access_control]

REMOVED = "e5" * 32


@pytest.fixture
def agent(tmp_path: Path) -> Iterator[AgentProcess]:
    with cluster_with_acls(tmp_path) as cluster:
        cluster.start()
        yield cluster.agents[0]
    cluster.assert_no_tracebacks()


def put_networks(agent: AgentProcess, path: str = "") -> None:
    put_many(agent, [{"Verb": "set", "Key": path + each["key"], "Value": each["value"]} for each in DOCKER_KEYS])


@pytest.mark.parametrize("path", ["", "team/a/"])
def test_engines_with_the_option_kv_path_are_found(tab: BrowserTab, agent: AgentProcess, path: str) -> None:
    put_networks(agent, path)
    put(agent, "backends/192.0.2.1:80", b"192.0.2.1:80", f"?acquire={session(agent)}")  # an engine would set flags
    for address in ENGINES:
        register_engine(agent, address, folder=f"{path}custom/prefix/")
    page = open_as(tab, MANAGEMENT, "dc1/docker")
    expect(page.get_by_role("table", name="Engines").locator("[data-row]")).to_have_text(list(ENGINES))
    expect(page.get_by_role("table", name="Networks")).to_contain_text("prod_net")
    expect(page.get_by_text("is not registered")).to_have_count(0)


def test_engines_with_a_path_are_found_beside_leftovers_and_cured(tab: BrowserTab, agent: AgentProcess) -> None:
    put_networks(agent)
    half_removed = f"team/a/{DN}network/{REMOVED}/"
    value = {"id": REMOVED, "name": "half", "networkType": "overlay", "inDelete": True}
    put(agent, half_removed, json.dumps(value).encode(), f"?flags={LOCK_FLAGS}")
    register_engine(agent, ENGINES[0], folder="team/a/docker/nodes/")
    secret = token_with(agent, 'key_prefix "" { policy = "read" } key_prefix "team/a/" { policy = "write" }')
    page = open_as(tab, secret, "dc1/docker")
    expect(page.get_by_role("table", name="Engines")).to_contain_text(ENGINES[0])
    page.get_by_role("button", name="Look at the cure").click()
    page.get_by_role("button", name="Make this change").click()
    expect(page.get_by_text("Cured: Network half")).to_be_visible()
    assert get(agent, half_removed) is None


def test_damage_is_shown_when_no_engine_and_no_network_is_left(tab: BrowserTab, agent: AgentProcess) -> None:
    put(agent, f"{DN}endpoint_count/{REMOVED}/", b'{"Count":0}', f"?flags={LOCK_FLAGS}")
    page = open_as(tab, MANAGEMENT, "dc1/overview")
    expect(page.locator("#verdict")).to_contain_text("Docker's networks have 1 damage.")
    page.get_by_role("link", name="what it means, and the cure").click()
    expect(page.get_by_role("button", name="Look at the cure")).to_be_visible()


def test_the_menu_gets_its_entry_when_the_first_engine_registers(tab: BrowserTab, agent: AgentProcess) -> None:
    with tab.page.expect_response(lambda response: "/v1/kv/?" in response.url):
        page = open_as(tab, MANAGEMENT, "dc1/services")
    entry = page.get_by_role("navigation", name="Pages").get_by_role("link", name="Docker")
    expect(entry).to_have_count(0)
    register_engine(agent, ENGINES[0])
    expect(entry).to_be_visible()
