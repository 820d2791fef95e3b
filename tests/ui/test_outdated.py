"""What the pages say while their data cannot be current: without a leader, with servers that hang, or after errors."""

import re
from pathlib import Path
from typing import Any

import pytest

from tests.kit.processes import Cluster, call_api, wait_for, whole_cluster
from tests.support.browser_settings import DESKTOP
from tests.ui.site_under_test import BrowserTab

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = pytest.mark.slow

RECORD_BANNERS = """() => {
    const banners = document.querySelector(".banners");
    window.banners = new Set();
    new MutationObserver(() => window.banners.add(banners.textContent))
        .observe(banners, { subtree: true, childList: true, characterData: true });
}"""


def test_nothing_is_said_to_pass_without_a_leader(browser: Any, fresh: Cluster) -> None:
    watched, second, third = fresh.agents
    wait_for("all are in the catalog", lambda: len(watched.healthy_nodes()) == 3)
    with BrowserTab(browser, watched.http_url, DESKTOP) as site:
        page = site.open("dc1/overview")
        nodes = page.locator(".figure").filter(has_text="Nodes")
        expect(nodes).to_contain_text("none is failing")
        second.kill9()
        third.kill9()
        expect(page.get_by_text("No leader since")).to_be_visible()
        expect(nodes).to_contain_text("as last known")
        expect(page.get_by_role("button", name="Outdated")).to_be_visible()
        expect(page.locator(".card.leader")).to_have_count(0)
        expect(page.locator(".figure").filter(has_text="Data age")).to_contain_text(re.compile(r"([6-9]|\d\d) s"))
        page.get_by_role("link", name=second.name, exact=True).click()
        expect(page.get_by_text("This node has failed. Its checks are those from before")).to_be_visible()
        expect(page.locator(".checks .card")).to_contain_text("was passing")
        expect(page.locator(".facts .status.ok")).to_have_count(0)


def test_a_client_agent_is_not_blamed_for_servers_that_hang(browser: Any, tmp_path: Path) -> None:
    with whole_cluster(tmp_path, 3, ["-ui"]) as cluster:
        servers = list(cluster.agents)
        client = cluster.start_client(9)
        with BrowserTab(browser, client.http_url, DESKTOP) as site:
            page = site.open("dc1/overview")
            expect(page.locator("#verdict")).to_be_visible()
            page.evaluate(RECORD_BANNERS)
            for server in servers:
                server.pause()
            try:
                expect(page.locator(".banner")).to_contain_text("This agent works, but the servers do not answer it.")
                for _ in range(2):
                    page.wait_for_event("request", lambda request: "/v1/status/leader" in request.url)
                expect(page.locator("#verdict")).to_have_count(0)
                expect(page.locator(".card-head a")).to_have_text([each.name for each in servers])
                shown = page.evaluate("[...window.banners]")
            finally:
                for server in servers:
                    server.resume()
            assert [text for text in shown if "the servers do not answer it" not in text] == []
            expect(page.locator(".banner")).to_have_count(0)


def test_data_that_cannot_be_updated_is_not_called_live(site: BrowserTab) -> None:
    page = site.open("dc1/sessions")
    expect(page.get_by_role("button", name="Invalidate a named lock")).to_be_visible()
    page.route("**/v1/internal/ui/sessions*", lambda route: route.fulfill(status=500, body="out of memory"))
    expect(page.locator(".banner")).to_contain_text("cannot be updated: out of memory")
    expect(page.get_by_role("button", name="Outdated")).to_be_visible()
    expect(page.get_by_role("button", name="Invalidate a named lock")).to_be_visible()
    page.unroute("**/v1/internal/ui/sessions*")
    expect(page.get_by_role("button", name="Live")).to_be_visible()


def test_a_dead_server_that_its_peers_have_forgotten_keeps_its_name(browser: Any, tmp_path: Path) -> None:
    keep_dead = tmp_path / "keep.json"
    keep_dead.write_text('{"autopilot": {"cleanup_dead_servers": false}}')
    with whole_cluster(tmp_path, 3, ["-ui", f"-config-file={keep_dead}"], failover=True) as cluster:
        first, second, dead = cluster.agents
        for server in (dead, first, second):
            server.kill9()
        first.start()
        second.start()

        def names_in_raft() -> list[str]:
            return [each["Node"] for each in call_api(first, "GET", "/v1/operator/raft/configuration")["Servers"]]

        wait_for("the dead server has no name in Raft", lambda: "(unknown)" in names_in_raft())
        with BrowserTab(browser, first.http_url, DESKTOP) as site:
            page = site.open("dc1/overview")
            expect(page.locator("#verdict")).to_contain_text(f"Degraded. {dead.name} is not alive. The cluster works")
            expect(page.locator(".card-head a")).to_have_text([each.name for each in cluster.agents])


def test_the_output_of_a_check_is_said_to_be_delayed(site: BrowserTab, seeded: Cluster) -> None:
    agent = seeded.agents[0]
    call_api(agent, "PUT", "/v1/agent/check/register", {"Name": "delayed", "TTL": "1h"})
    try:
        call_api(agent, "PUT", "/v1/agent/check/pass/delayed?note=first")
        page = site.open(f"dc1/nodes/{agent.name}/health-checks")
        expect(page.get_by_label("Output of delayed")).to_have_text("first")
        expect(page.get_by_text("An output may be several minutes old")).to_be_visible()
    finally:
        call_api(agent, "PUT", "/v1/agent/check/deregister/delayed")
