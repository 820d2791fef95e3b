"""No page says that something is absent while it may be hidden, unread or damaged, or advises on that ground."""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.kit.processes import MANAGEMENT, AgentProcess
from tests.support.browser_settings import DESKTOP
from tests.ui.seeding import DOCKER_KEYS, ENGINES, NETWORK, check, put, put_many, register, register_engine, session
from tests.ui.site_under_test import BrowserTab
from tests.ui.with_acls import cluster_with_acls, open_as, token_with, write

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = [pytest.mark.slow, pytest.mark.access_control]

PAGES = (
    "services", "services/web/instances", "services/web/instances/outside/web/health-checks", "nodes",
    "nodes/outside/health-checks", "sessions", "intentions", "kv/app/", "kv/app/motd/edit", "docker",
    f"docker/networks/{NETWORK}", f"docker/engines/{ENGINES[0]}",
)  # fmt: skip
"""Each has something to show."""
CLAIMS = ".empty-title, .notice strong"
DATA = re.compile(r"/v1/(?!status/|catalog/datacenters|internal/acl/|acl/token/self)")


@pytest.fixture(scope="module")
def agent(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AgentProcess]:
    """Of Docker's three hosts, the last has no engine. Of the plugin's two, h2 has no session, but h1 reaches it."""
    with cluster_with_acls(tmp_path_factory.mktemp("absence")) as cluster:
        cluster.start()
        agent = cluster.agents[0]
        for address in ENGINES[:2]:
            register_engine(agent, address)
        put_many(agent, [{"Verb": "set", "Key": each["key"], "Value": each["value"]} for each in DOCKER_KEYS])
        h1 = json.dumps({"address": "192.0.2.1", "reaches": ["h2"]}).encode()
        put(agent, "docker-network/hosts/h1", h1, f"?acquire={session(agent)}")
        put(agent, "docker-network/hosts/h2", b'{"address": "192.0.2.2"}')
        put(agent, "app/motd", b"hello")
        register(agent, "outside", {"Service": "web"}, check("web"))
        sources = [{"Name": "api", "Action": "allow"}]
        write(agent, "config", {"Kind": "service-intentions", "Name": "web", "Sources": sources})
        yield agent
    cluster.assert_no_tracebacks()


def reads(*prefixes: str) -> str:
    return " ".join(f'key_prefix "{prefix}" {{ policy = "read" }}' for prefix in prefixes)


@pytest.mark.parametrize("path", PAGES)
def test_a_page_whose_data_is_hidden_says_so(tab: BrowserTab, agent: AgentProcess, path: str) -> None:
    page = open_as(tab, token_with(agent, reads("docker/nodes/192.168.10.81")), f"dc1/{path}")
    expect(page.locator(CLAIMS).first).to_be_visible()
    expect(
        page.locator(CLAIMS).filter(has_not_text=re.compile("may (not )?see|has permissions|not be checked"))
    ).to_have_count(0)


@pytest.mark.parametrize("path", PAGES)
def test_a_page_claims_nothing_while_its_data_is_late(tab: BrowserTab, path: str) -> None:
    tab.page.route(DATA, lambda _: None)
    with tab.page.expect_request(DATA):
        page = open_as(tab, MANAGEMENT, f"dc1/{path}")
    expect(page.locator("main .loading").first).to_be_visible()
    assert page.locator(CLAIMS).all_inner_texts() == []


def test_the_command_to_disconnect_containers_needs_a_view_of_all_engines(tab: BrowserTab, agent: AgentProcess) -> None:
    command = tab.page.get_by_text("docker network disconnect --force")
    open_as(tab, token_with(agent, reads("docker/")), f"dc1/docker/networks/{NETWORK}")
    expect(command).to_have_count(1)
    for rules in (reads("docker/network/"), reads("docker/network/", f"docker/nodes/{ENGINES[0]}")):
        page = open_as(tab, token_with(agent, rules), f"dc1/docker/networks/{NETWORK}")
        expect(page.get_by_role("table")).to_have_count(3)
        assert command.count() == 0
        tab.open("dc1/docker")
        expect(page.get_by_role("table", name="Endpoints")).to_be_visible()
        assert not re.search("are gone|not registered", tab.main_text())


def test_an_engine_whose_session_is_hidden_is_not_said_to_have_none(tab: BrowserTab, agent: AgentProcess) -> None:
    page = open_as(tab, token_with(agent, reads("docker/")), f"dc1/docker/engines/{ENGINES[0]}")
    expect(page.locator(".facts")).to_contain_text(re.compile("Registrationsession [0-9a-f]{8}"))


def test_a_plugin_host_is_not_given_up_while_the_host_that_reaches_it_is_hidden(
    tab: BrowserTab, agent: AgentProcess
) -> None:
    page = open_as(tab, token_with(agent, reads("docker-network/hosts/h2")), "dc1/docker")
    expect(page.get_by_role("table", name="Hosts of the plugin")).to_contain_text("unknown")
    assert "docker-network forget" not in tab.main_text()


@pytest.mark.parametrize("value", [b'{"networks":{}}', b"null", b'{"networks":[{"options":{"encrypted":1}}]}'])
def test_a_damaged_key_of_the_plugin_is_named_and_skipped(tab: BrowserTab, agent: AgentProcess, value: bytes) -> None:
    put(agent, "docker-network/networks", value)
    try:
        page = open_as(tab, MANAGEMENT, "dc1/docker")
        expect(page.get_by_text("The key docker-network/networks holds something else")).to_be_visible()
        expect(page.get_by_role("table", name="Hosts of the plugin")).to_contain_text("h1")
        assert "No network yet" not in tab.main_text()
    finally:
        put_many(agent, [{"Verb": "delete", "Key": "docker-network/networks"}])


def test_the_docker_page_names_a_setting_that_leads_to_no_engine(tab: BrowserTab, agent: AgentProcess) -> None:
    page = open_as(tab, token_with(agent, reads("") + ' key_prefix "docker-network/" { policy = "deny" }'), "settings")
    page.get_by_label("Docker's keys are below").fill("docker/network/")
    tab.open("dc1/docker")
    expect(page.get_by_text("This folder is set under Settings")).to_be_visible()


def test_a_service_without_instances_lists_its_proxies(tab: BrowserTab, agent: AgentProcess) -> None:
    proxy = {"Service": "db-proxy", "Kind": "connect-proxy", "Port": 21_000, "Proxy": {"DestinationServiceName": "db"}}
    register(agent, "outside", proxy, check("proxy", "critical"))
    page = open_as(tab, MANAGEMENT, "dc1/services")
    page.get_by_role("link", name="db", exact=True).click()
    expect(page.get_by_text("This service has no instance. These are its proxies.")).to_be_visible()
    page.get_by_role("link", name="db-proxy").click()
    expect(page.locator(".checks .card")).to_contain_text("critical")


def test_a_token_for_dockers_folder_is_told_that_all_engines_are_gone(tab: BrowserTab, agent: AgentProcess) -> None:
    put_many(agent, [{"Verb": "delete-tree", "Key": "docker/nodes/"}])
    try:
        page = open_as(tab, token_with(agent, reads("docker/")), "dc1/docker")
        expect(page.locator("#docker-problems li").filter(has_text="is not registered")).to_have_count(3)
        expect(tab.open("dc1/overview").get_by_text("0 of 3 engines")).to_be_visible()
        tab.open(f"dc1/docker/networks/{NETWORK}")
        expect(page.get_by_role("table")).to_have_count(3)
        assert "disconnect --force" not in tab.main_text()
    finally:
        for address in ENGINES[:2]:
            register_engine(agent, address)


def test_a_token_for_the_usual_folder_is_not_told_that_no_engine_is_anywhere(browser: Any, tmp_path: Path) -> None:
    with cluster_with_acls(tmp_path) as cluster:
        cluster.start()
        [agent] = cluster.agents
        register_engine(agent, ENGINES[0], folder="prod/docker/nodes/")
        with BrowserTab(browser, agent.http_url, DESKTOP) as tab:
            page = open_as(tab, token_with(agent, reads("docker/")), "dc1/docker")
            expect(page.locator(".empty-title")).to_have_text("There are no Docker engines that you may see")


def test_with_servers_that_cannot_answer_for_a_prefix_their_filtering_decides(tab, agent):
    def as_consul(route: Any) -> None:
        questions = [{**each, "Prefix": False} for each in route.request.post_data_json]
        route.continue_(post_data=json.dumps(questions))

    tab.page.route("**/acl/authorize*", as_consul)
    page = open_as(tab, token_with(agent, reads("") + ' key "app/motd" { policy = "deny" }'), "dc1/kv/app/")
    expect(page.locator(".empty-title")).to_have_text("There are no keys here that you may see")
    expect(tab.open("dc1/kv/other/").locator(".empty-title")).to_have_text("No key begins with other/")


def test_an_instance_that_is_deregistered_while_it_is_shown_no_longer_passes(tab, agent):
    register(agent, "outside", {"Service": "leaving"}, check("leaving"))
    table = open_as(tab, MANAGEMENT, "dc1/services/leaving").get_by_role("table")
    expect(table).to_contain_text("passing")
    write(agent, "catalog/deregister", {"Node": "outside", "ServiceID": "leaving"})
    expect(table).to_contain_text("no longer listed")
    expect(table).not_to_contain_text("passing")
