"""The page of agents that are configured otherwise: another path, refused requests; and its tree of folders."""

import json
from pathlib import Path
from typing import Any

import pytest

from tests.kit.processes import Cluster, wait_for
from tests.support.browser_settings import DESKTOP
from tests.ui.seeding import DN, put, seed_docker, session
from tests.ui.site_under_test import BrowserTab

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = pytest.mark.slow


def test_ui_works_under_a_custom_content_path_and_links_to_the_configured_dashboard(
    browser: Any, tmp_path: Path
) -> None:
    template = 'https://example.com/ui/?s={{Service.Name}}&dc={{ Datacenter }}&ns={{Service.Namespace}}&q="<b>'
    dashboard = f"-hcl=ui_config {{ dashboard_url_templates {{ service = {json.dumps(template)} }} }}"
    with Cluster(tmp_path, size=1, extra=["-ui", "-ui-content-path=/a/page/", dashboard]) as cluster:
        cluster.start()
        agent = cluster.agents[0]
        put(agent, "app/key", b"found")
        assert agent.request("GET", "/ui/").status == 404
        with BrowserTab(browser, agent.http_url, DESKTOP) as site:
            page = site.page
            page.goto(f"{site.base}/")
            expect(page).to_have_url(f"{site.base}/a/page/dc1/overview")
            page.get_by_role("navigation", name="Pages").get_by_role("link", name="Key/Value").click()
            page.get_by_role("link", name="app/").click()
            page.get_by_role("link", name="key", exact=True).click()
            expect(page).to_have_url(f"{site.base}/a/page/dc1/kv/app/key/edit")
            page.reload()
            expect(page.get_by_label("Value as text")).to_have_text("found")
            page.goto(f"{site.base}/a/page/dc1/services/a%26b/instances")
            link = page.get_by_role("link", name="Open dashboard")
            expect(link).to_have_attribute("href", 'https://example.com/ui/?s=a%26b&dc=dc1&ns=&q="<b>')


def test_ui_paths_return_404_when_the_ui_is_disabled(tmp_path: Path) -> None:
    with Cluster(tmp_path, size=1) as cluster:
        cluster.start()
        agent = cluster.agents[0]
        assert agent.request("GET", "/").body.startswith(b"Consul Agent: UI disabled.")
        for path in ("/ui", "/ui/", "/ui/dc1/kv/docker/nodes/"):
            assert agent.request("GET", path).status == 404


def test_a_blocked_endpoint_is_reported_until_it_is_unblocked(browser: Any, tmp_path: Path) -> None:
    refusing = tmp_path / "refusing.json"
    refusing.write_text(json.dumps({"http_config": {"block_endpoints": ["/v1/kv/secret/"]}}))
    with Cluster(tmp_path, size=1, extra=["-ui", f"-config-file={refusing}"]) as cluster:
        cluster.start()
        agent = cluster.agents[0]
        put(agent, "open/key", b"1")
        with BrowserTab(browser, agent.http_url, DESKTOP) as site:
            page = site.open("dc1/kv/secret/")
            expect(page.get_by_text("You may not see this folder")).to_be_visible()
            assert site.path == "dc1/kv/secret/"
            expect(page.get_by_text("Endpoint is blocked by agent configuration")).to_be_visible()
            expect(page.get_by_role("button", name="Log in")).to_have_count(0)  # no token would help
            refusing.write_text("{}")
            agent.restart()
            expect(page.get_by_text("No key begins with secret/")).to_be_visible()


def test_folder_tree_opens_a_folder_and_keeps_it_selected_after_a_reload(browser: Any, tmp_path: Path) -> None:
    with Cluster(tmp_path, size=3, extra=["-ui"]) as cluster:
        cluster.start()
        seed_docker(cluster)
        with BrowserTab(browser, cluster.agents[0].http_url, DESKTOP) as site:
            page = site.open("dc1/kv")
            page.get_by_role("button", name="Tree").click()
            tree = page.get_by_role("navigation", name="Folders as a tree")
            tree.get_by_role("button", name="Folders in docker").click()
            tree.get_by_role("link", name="nodes").click()
            expect(page.get_by_role("link", name="192.168.10.81:2375", exact=True)).to_be_visible()
            expect(tree.get_by_role("link", name="nodes")).to_have_attribute("aria-current", "page")
            page.reload()
            expect(tree.get_by_role("link", name="nodes")).to_have_attribute("aria-current", "page")


def test_a_client_agents_page_shows_the_cluster(browser: Any, tmp_path: Path) -> None:
    with Cluster(tmp_path, size=3, failover=True) as cluster:
        cluster.start()
        seed_docker(cluster)
        client = cluster.add(cluster.new_agent(4))
        address = client.address
        client.arguments = ["-data-dir", str(client.data_dir), "-node", "client", "-bind", address, "-client", address]
        client.arguments += ["-ui", "-retry-join", cluster.agents[0].address]
        client.start()
        wait_for("the client finds a server", lambda: client.request("GET", "/v1/catalog/nodes").status == 200)
        with BrowserTab(browser, client.http_url, DESKTOP) as site:
            page = site.open("dc1/overview")
            expect(page.locator(".card.leader")).to_contain_text(cluster.leader().name)
            expect(page.locator("#verdict")).to_contain_text("Healthy.")  # a member without Docker is no missing engine
            expect(page.locator("main")).to_contain_text("3 of 3 engines")
            page.get_by_role("link", name="Docker", exact=True).click()
            expect(page.get_by_role("table", name="Engines")).to_contain_text("left")
            put(cluster.agents[0], f"{DN}network/1/", b'{"name":"half","inDelete":true}')
            damage = page.get_by_role("region", name="Damaged")
            expect(damage).to_contain_text("Network half was removed only halfway")
            for server in cluster.agents:
                server.kill9()
            expect(page.locator(".banner")).to_contain_text("This agent is no server, and it reaches none.")
            page.get_by_role("link", name="Overview").click()
            expect(page.locator("#verdict")).to_have_count(0)


def test_docker_page_finds_engines_and_networks_under_a_custom_key_prefix(browser: Any, tmp_path: Path) -> None:
    with Cluster(tmp_path, size=1, extra=["-ui"]) as cluster:
        cluster.start()
        agent = cluster.agents[0]
        with BrowserTab(browser, agent.http_url, DESKTOP) as site:
            page = site.open("dc1/docker")
            expect(page.get_by_text("No Docker engine has registered here yet")).to_be_visible()
            expect(page.get_by_text("--cluster-store=consul://127.0.0.1:8500")).to_be_visible()
            expect(page.get_by_text(f"such as {agent.address}.")).to_be_visible()
            assert site.failed == []  # what is not there is not asked for
            held_by = session(agent)
            put(agent, "network/docker/nodes/10.1.2.3:2375", b"10.1.2.3:2375", f"?acquire={held_by}")
            page.reload()
            expect(page.get_by_role("table", name="Engines")).to_contain_text("10.1.2.3:2375")
            put(agent, f"network/docker/network/v1.0/network/{'ab' * 32}/", b'{"name":"mine"}')
            expect(page.get_by_role("table", name="Networks")).to_contain_text("mine")


def test_hidden_browser_tab_stops_polling_until_it_is_visible_again(browser: Any, tmp_path: Path) -> None:
    with Cluster(tmp_path, size=1, extra=["-ui"]) as cluster:
        cluster.start()
        with BrowserTab(browser, cluster.agents[0].http_url, DESKTOP) as site:
            page = site.open("dc1/overview")
            expect(page.locator("#verdict")).to_be_visible()
            hide = """(state) => {
                Object.defineProperty(document, 'visibilityState', { value: state, configurable: true });
                document.dispatchEvent(new Event('visibilitychange'));
            }"""
            page.evaluate(hide, "hidden")
            put(cluster.agents[0], "docker/nodes/10.7.7.7:2375", b"x")
            asked = page.evaluate("performance.getEntriesByType('resource').length")
            page.wait_for_function("(end) => performance.now() > end", arg=page.evaluate("performance.now()") + 4000)
            assert page.evaluate("performance.getEntriesByType('resource').length") <= asked + 1
            page.evaluate(hide, "visible")
            expect(page.locator("main")).to_contain_text("10.7.7.7:2375")
