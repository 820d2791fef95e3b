"""Autopilot removes a dead server from the catalog with its services. The pages must not take that for good health."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from pyconsul.gossip.member import LEFT
from tests.kit.processes import (
    MANAGEMENT,
    AgentProcess,
    Cluster,
    acl_flags,
    call_api,
    wait_for,
    wan_members,
    whole_cluster,
)
from tests.support.browser_settings import DESKTOP
from tests.ui.accessibility import violations
from tests.ui.seeding import check, register
from tests.ui.site_under_test import BrowserTab
from tests.ui.with_acls import open_as, token_with

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = pytest.mark.slow

RECORD_ROWS = """() => {
    window.rows = new Set();
    const row = () => [...document.querySelectorAll("[role=row]")].find((each) => /billing/.test(each.textContent));
    new MutationObserver(() => window.rows.add(row()?.textContent ?? "no row"))
        .observe(document.body, { subtree: true, childList: true, characterData: true });
}"""


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    """Three servers, of which only the last has the service billing."""
    with whole_cluster(tmp_path, 3, ["-ui"], failover=True) as started:
        first, _, last = started.agents
        call_api(last, "PUT", "/v1/agent/service/register", {"Name": "billing"})
        wait_for("billing is in the catalog", lambda: call_api(first, "GET", "/v1/catalog/service/billing?stale"))
        wait_for("all are in the WAN pool", lambda: len(wan_members(first)) == 3)
        yield started


def wait_until_removed(server: AgentProcess, watched: AgentProcess) -> None:
    def is_removed() -> bool:
        nodes = call_api(watched, "GET", "/v1/catalog/nodes?stale")
        return watched.members()[server.name] == LEFT and server.name not in [each["Node"] for each in nodes]

    wait_for("the server is removed", is_removed, deadline_s=180)


def billing_row(page: Any) -> Any:
    return page.get_by_role("row").filter(has_text="billing")


def notice_of(page: Any, server: AgentProcess) -> Any:
    return page.locator(".notice").filter(has_text=f"The server {server.name} has")


def go_to(page: Any, section: str) -> None:
    page.get_by_role("link", name=section, exact=True).first.click()


def test_an_open_tab_shows_the_services_of_a_dead_server_as_lost_until_it_returns(
    browser: Any, cluster: Cluster
) -> None:
    watched, _, dead = cluster.agents
    with (
        BrowserTab(browser, watched.http_url, DESKTOP) as site,
        BrowserTab(browser, watched.http_url, DESKTOP) as other,
    ):
        page = site.open("dc1/services")
        expect(billing_row(page)).to_contain_text("passing")
        page.evaluate(RECORD_ROWS)
        overview = other.open("dc1/overview")
        expect(overview.locator("#verdict")).to_contain_text("Healthy")
        dead.kill9()
        wait_until_removed(dead, watched)
        expect(billing_row(page)).to_contain_text("critical1 of 1, 1 lost")
        expect(notice_of(page, dead)).to_contain_text("Its instances of billing are lost")
        expect(overview.locator(".feed")).to_contain_text(f"Member {dead.name} has failed, and was removed")
        expect(overview.locator(".feed")).not_to_contain_text("has left")
        expect(overview.get_by_role("region", name="Failing checks")).to_contain_text("1 instance of billing")
        assert "no row" not in page.evaluate("[...window.rows]")
        assert violations(page) == []

        page.get_by_role("link", name="billing").click()
        expect(page.get_by_role("table", name="Instances of billing")).to_contain_text("criticallost")
        expect(page.get_by_text("was deregistered")).to_have_count(0)
        page.locator("[data-row]").click()
        expect(page.get_by_text("or it was lost with a server")).to_be_visible()
        page.get_by_role("link", name="this server").click()
        page.get_by_role("link", name="Services (1)").click()
        expect(billing_row(page)).to_contain_text("critical")

        go_to(page, "Services")
        dead.start()
        expect(billing_row(page)).to_contain_text("passing")
        expect(notice_of(page, dead)).to_have_count(0)


@pytest.mark.parametrize("through_client", [False, True], ids=["server", "client_agent"])
def test_a_new_tab_names_a_dead_server_until_an_operator_removes_it(
    browser: Any, cluster: Cluster, through_client: bool
) -> None:
    server, _, dead = cluster.agents
    watched = cluster.start_client(9) if through_client else server
    with (
        BrowserTab(browser, watched.http_url, DESKTOP) as site,
        BrowserTab(browser, watched.http_url, DESKTOP) as older,
    ):
        expect(billing_row(older.open("dc1/services"))).to_contain_text("passing")
        dead.kill9()
        wait_until_removed(dead, server)
        expect(billing_row(older.page)).to_contain_text("1 lost")

        with site.held_back("**/v1/agent/members*"):
            with site.page.expect_request(
                lambda request: "catalog-changes" in request.url and "cursor=" in request.url
            ):
                page = site.open("dc1/services")
            assert page.get_by_role("row").count() == 0, "the list looks healthy until the members are known"
        expect(notice_of(page, dead)).to_contain_text("Its services are no longer listed")
        for path in ("overview", "search?q=billing", "services/billing/instances"):
            expect(notice_of(site.open(f"dc1/{path}"), dead)).to_be_visible()
        expect(page.get_by_text("or it was lost with a server")).to_be_visible()
        site.open(f"dc1/nodes/{dead.name}/service-instances")
        expect(page.get_by_text("some may be lost with a server")).to_be_visible()

        if through_client:
            page.get_by_role("button", name="Remove from members").click()
            page.get_by_role("dialog").get_by_role("button", name="Remove", exact=True).click()
        else:
            call_api(server, "PUT", f"/v1/agent/force-leave/{dead.name}")
        expect(billing_row(older.page)).to_have_count(0)
        expect(notice_of(older.page, dead)).to_have_count(0)


def test_the_services_of_a_server_that_has_left_are_not_lost(browser: Any, cluster: Cluster) -> None:
    watched, _, leaving = cluster.agents
    with BrowserTab(browser, watched.http_url, DESKTOP) as site:
        page = site.open("dc1/services")
        expect(billing_row(page)).to_contain_text("passing")
        call_api(leaving, "PUT", "/v1/agent/leave")
        wait_until_removed(leaving, watched)
        go_to(page, "Nodes")
        expect(page.get_by_role("row").filter(has_text=leaving.name).get_by_text("left", exact=True)).to_be_visible()
        go_to(page, "Services")
        expect(page.locator("[data-row]")).to_have_text(["consul"])
        expect(notice_of(page, leaving)).to_have_count(0)


def test_a_tab_at_a_client_agent_does_not_call_the_services_of_a_server_that_has_left_critical(
    browser: Any, cluster: Cluster
) -> None:
    server, _, leaving = cluster.agents
    with BrowserTab(browser, cluster.start_client(9).http_url, DESKTOP) as site:
        page = site.open("dc1/services")
        expect(billing_row(page)).to_contain_text("passing")
        call_api(leaving, "PUT", "/v1/agent/leave")
        wait_until_removed(leaving, server)
        expect(notice_of(page, leaving)).to_contain_text("has left, or was removed")
        expect(billing_row(page)).to_have_count(0)


@pytest.mark.access_control
def test_a_token_that_may_not_read_the_servers_service_also_sees_what_is_lost(browser: Any, tmp_path: Path) -> None:
    with whole_cluster(tmp_path, 3, ["-ui", *acl_flags()], failover=True, token=MANAGEMENT) as cluster:
        watched, _, dead = cluster.agents
        call_api(dead, "PUT", "/v1/agent/service/register", {"Name": "billing"})
        secret = token_with(watched, 'service "billing" { policy = "read" } node_prefix "" { policy = "read" }')
        with BrowserTab(browser, watched.http_url, DESKTOP) as site:
            page = open_as(site, secret, "dc1/services")
            expect(billing_row(page)).to_contain_text("passing")
            dead.kill9()
            wait_until_removed(dead, watched)
            expect(billing_row(page)).to_contain_text("1 lost")
            go_to(page, "Overview")
            expect(page.locator(".figures").filter(has_text="Voters")).to_contain_text("of 2 servers")


@pytest.mark.access_control
def test_limited_tokens_learn_of_a_server_that_died_while_they_were_not_looking(browser: Any, tmp_path: Path) -> None:
    with (
        whole_cluster(tmp_path, 3, ["-ui", *acl_flags()], failover=True, token=MANAGEMENT) as cluster,
        BrowserTab(browser, cluster.agents[0].http_url, DESKTOP) as site,
        BrowserTab(browser, cluster.agents[0].http_url, DESKTOP) as operator,
    ):
        watched, _, dead = cluster.agents
        for agent in (watched, dead):
            call_api(agent, "PUT", "/v1/agent/service/register", {"Name": "billing"})
        secret = token_with(watched, 'service "billing" { policy = "read" } node_prefix "" { policy = "read" }')
        page = open_as(site, secret, "dc1/services")
        expect(billing_row(page)).to_contain_text("passing2")
        go_to(page, "Settings")
        overview = open_as(operator, token_with(watched, 'operator = "read"'), "dc1/overview")
        expect(overview.locator(".cards .status", has_text="alive")).to_have_count(3)
        dead.kill9()
        wait_until_removed(dead, watched)
        expect(overview.locator(".verdict:is(.warn, .bad)")).to_contain_text("survives no")
        # After a long absence the page reads the whole catalog again.
        page.route("**/catalog-changes*", lambda route: route.continue_(url=route.request.url.split("?")[0]), times=1)
        go_to(page, "Services")
        expect(billing_row(page)).to_contain_text("critical1 of 2, 1 lost")


def test_a_lost_service_comes_before_a_warning_and_its_server_counts_as_critical(
    browser: Any, cluster: Cluster
) -> None:
    watched, _, dead = cluster.agents
    register(watched, "outside", {"Service": "cache"}, check("cache", "warning"))
    with BrowserTab(browser, watched.http_url, DESKTOP) as site:
        page = site.open("dc1/overview")
        expect(page.locator("#verdict")).to_contain_text("cache")
        dead.kill9()
        wait_until_removed(dead, watched)
        expect(notice_of(page, dead)).to_be_visible()
        affected = page.get_by_role("region", name="Affected services").get_by_role("listitem")
        expect(affected).to_contain_text(["billing has no passing instance", "cache"])
        expect(page.locator("#verdict")).to_contain_text("billing")
        expect(site.open("dc1/nodes").locator("[data-row]").first).to_have_text(dead.name)
        expect(site.open("dc1/nodes?status=critical").locator("[data-row]")).to_have_text([dead.name])
