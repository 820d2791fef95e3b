"""Lists of the page: filters in the address, what lights up, what stays over reloads and on the way back."""

import json
import re
from typing import Any

import pytest

from tests.kit.processes import Cluster, call_api
from tests.support.browser_settings import DESKTOP
from tests.ui.seeding import put, register_service
from tests.ui.site_under_test import BrowserTab

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = pytest.mark.slow

# Collects the keys of rows that light up, however short that is.
WATCH_LIT = """() => {
    window.lit = [];
    new MutationObserver(() => {
        for (const row of document.querySelectorAll('.table-row.changed')) window.lit.push(row.innerText);
    }).observe(document.body, { subtree: true, childList: true, attributes: true, attributeFilter: ['class'] });
}"""


def test_status_filter_is_kept_in_the_url_and_can_be_removed_by_its_chip(site: BrowserTab) -> None:
    page = site.open("dc1/services?unknown=1")
    rows = page.get_by_role("table", name="Services").get_by_role("row")
    expect(rows).to_have_count(5)
    page.locator("summary", has_text="Status").click()
    page.get_by_role("checkbox", name="critical").check()
    page.get_by_role("checkbox", name="warning").check()
    expect(rows).to_have_count(3)
    page.keyboard.press("Escape")
    expect(page.get_by_role("checkbox", name="critical")).to_have_count(0)
    expect(page.locator("summary", has_text="Status")).to_be_focused()
    page.get_by_role("button", name="Service", exact=True).click()
    assert site.path == "dc1/services?unknown=1&status=warning%2Ccritical&sort=Name%3Aasc"
    page.reload()
    expect(rows).to_have_count(3)
    assert site.path == "dc1/services?unknown=1&status=warning%2Ccritical&sort=Name%3Aasc"
    page.get_by_role("button", name="Status: critical").click()
    page.get_by_role("searchbox", name="Filter services").fill("db")
    expect(page.get_by_text("No services match “db” and status warning")).to_be_visible()
    page.get_by_role("button", name="Clear the filter").click()
    expect(rows).to_have_count(5)


def test_list_search_matches_only_the_fields_in_the_searchproperty_parameter(site: BrowserTab) -> None:
    page = site.open("dc1/services?filter=blue")
    expect(page.get_by_text("1 of 4")).to_be_visible()
    page.locator("summary", has_text="Search in").click()
    page.get_by_role("checkbox", name="Tags").uncheck()
    expect(page.get_by_text("No services match “blue” in Name")).to_be_visible()
    assert "searchproperty=Name" in site.path
    page.reload()
    expect(page.get_by_text("No services match “blue” in Name")).to_be_visible()
    site.open("dc1/nodes?filter=10.1.1.1&searchproperty=Address")
    expect(page.get_by_text("1 of 4")).to_be_visible()
    site.open("dc1/nodes?filter=10.1.1.1&searchproperty=Node,Meta")
    expect(page.get_by_text("No nodes match")).to_be_visible()


def test_health_checks_can_be_filtered_by_status_kind_and_type(site: BrowserTab) -> None:
    page = site.open("dc1/nodes/outside/health-checks?status=critical")
    cards = page.locator(".checks .card")
    expect(cards).to_have_count(1)
    expect(cards).to_contain_text("db answers")
    page.get_by_role("button", name="Status: critical").click()
    expect(cards).to_have_count(3)
    expect(cards.first).to_contain_text("db answers")
    page.get_by_role("button", name="By name").click()
    expect(cards.first).to_contain_text("cache answers")
    site.open("dc1/nodes/outside/health-checks?kind=node")
    expect(page.get_by_text("No checks match kind node")).to_be_visible()
    site.open("dc1/nodes/docker1/health-checks?check=serf")
    expect(cards).to_have_count(1)
    expect(page.get_by_role("button", name="Type: serf")).to_be_visible()


def test_instance_list_filters_by_external_source_and_shows_maintenance(site: BrowserTab, seeded: Cluster) -> None:
    agent = seeded.agents[0]
    check = {"CheckID": "_service_maintenance:batch", "Name": "Maintenance", "Status": "critical", "ServiceID": "batch"}
    service = {"Service": "batch", "ID": "batch", "Port": 81, "Meta": {"external-source": "nomad"}}
    body = {"Node": "outside", "Address": "10.1.1.1", "Service": service, "Check": check}
    call_api(agent, "PUT", "/v1/catalog/register", json.dumps(body).encode())
    page = site.open("dc1/services/batch?source=nomad")
    table = page.get_by_role("table", name="Instances of batch")
    expect(table).to_contain_text("maintenance")
    page.get_by_role("button", name="Source: nomad").click()
    expect(table.get_by_role("row")).to_have_count(2)
    site.open("dc1/services/batch?source=kubernetes")
    expect(page.get_by_text("No instances match source kubernetes")).to_be_visible()
    call_api(agent, "PUT", "/v1/catalog/deregister", json.dumps({"Node": "outside", "ServiceID": "batch"}).encode())


def test_names_are_sorted_in_natural_order(site: BrowserTab, seeded: Cluster) -> None:
    for name in ("c1", "c10", "c2", "c2/inner"):
        put(seeded.agents[0], f"counted/{name}", b"1")
    rows = site.open("dc1/kv/counted/").locator("[data-row]")
    expect(rows).to_have_text(["c2/ (folder)", "c1", "c2", "c10"])


def test_texts_in_a_table_row_are_vertically_aligned(site: BrowserTab) -> None:
    page = site.open("dc1/services")
    expect(page.get_by_text("4 services")).to_be_visible()
    bottoms = page.locator(".table-body .table-row").evaluate_all(
        """(rows) => rows.map((row) => [...row.querySelectorAll('.row-link, .status > span, .numeric')].map((each) => {
            const text = document.createRange();
            text.selectNodeContents(each);
            return text.getBoundingClientRect().bottom;
        }))"""
    )
    assert len(bottoms) == 4
    for row in bottoms:
        assert len(row) == 3 and max(row) - min(row) < 1, row


def test_kv_list_filtered_by_kind_folder_hides_plain_keys(site: BrowserTab) -> None:
    page = site.open("dc1/kv?kind=folder")
    expect(page.get_by_role("link", name="app/")).to_be_visible()
    expect(page.get_by_role("link", name="app.other")).to_have_count(0)
    page.get_by_role("button", name="Kind: folder").click()
    expect(page.get_by_role("link", name="app.other")).to_be_visible()


def test_only_new_or_changed_rows_are_highlighted(site: BrowserTab, seeded: Cluster) -> None:
    agent = seeded.agents[1]
    put(agent, "lit/quiet", b"1")
    put(agent, "lit/value", b"1")
    page = site.open("dc1/kv/lit/")
    expect(page.locator(".table-body .preview")).to_have_count(2)  # the values were read
    page.evaluate(WATCH_LIT)
    put(agent, "lit/new", b"1")
    page.wait_for_function("() => window.lit.some((text) => text.includes('new'))")
    put(agent, "lit/value", b"2")
    page.wait_for_function("() => window.lit.some((text) => text.includes('value'))")
    assert not any("quiet" in text for text in page.evaluate("window.lit"))
    site.open("dc1/services")
    expect(page.get_by_role("table", name="Services")).to_contain_text("critical")
    page.evaluate(WATCH_LIT)
    register_service(agent, "cache", "critical", [])
    page.wait_for_function("() => window.lit.some((text) => text.includes('cache'))")
    register_service(agent, "cache", "warning", [])
    page.get_by_role("searchbox", name="Filter services").fill("db")
    page.get_by_role("searchbox", name="Filter services").fill("")
    expect(page.get_by_role("link", name="web", exact=True)).to_be_visible()
    assert not any(re.match("web|db", text) for text in page.evaluate("window.lit"))
    call_api(agent, "DELETE", "/v1/kv/lit/?recurse")


def test_long_values_of_a_busy_folder_are_not_read_again_for_every_change(site: BrowserTab, seeded: Cluster) -> None:
    agent, rows, changes = seeded.agents[0], 12, 8
    for number in range(rows):
        put(agent, f"busy/{number:02}", b"z" * 200_000)
    page = site.open("dc1/kv/busy/")
    sizes = page.get_by_role("table").get_by_text("195.3 KiB")
    expect(sizes).to_have_count(rows)
    reads: list[str] = []
    page.on("request", lambda request: reads.append(request.url) if re.search(r"/busy/\d", request.url) else None)
    for number in range(changes):
        with page.expect_response(lambda answer: "/kv/busy/?" in answer.url):
            put(agent, "busy/00", str(number).encode())
    expect(sizes).to_have_count(rows - 1)
    assert len(reads) <= 3 * rows
    call_api(agent, "DELETE", "/v1/kv/busy/?recurse")


def test_several_windows_do_not_use_up_the_connections_of_the_browser(site: BrowserTab) -> None:
    page = site.open("dc1/nodes")
    for window in (page, *(page.context.new_page() for _ in range(3))):
        window.goto(page.url)
        expect(window.get_by_role("table").get_by_role("link").first).to_be_visible()
        expect(window.get_by_text("Cannot reach")).to_have_count(0)


@pytest.mark.parametrize("path", ["dc1/nodes", "dc1/services", "dc1/docker", "dc1/sessions", "dc1/kv/app/"])
def test_no_row_is_highlighted_as_changed_while_a_page_loads(site: BrowserTab, path: str) -> None:
    site.page.add_init_script(f"document.addEventListener('DOMContentLoaded', {WATCH_LIT})")
    page = site.open(path)
    expect(page.get_by_role("row").nth(1)).to_be_visible()
    # Until everything that a page reads has come: what polls has come twice.
    page.wait_for_function("(end) => performance.now() > end", arg=4000)
    assert page.evaluate("window.lit") == []


def test_new_rows_are_not_animated_with_reduced_motion(browser: Any, seeded: Cluster) -> None:
    agent = seeded.agents[0]
    with BrowserTab(browser, agent.http_url, DESKTOP, reduced_motion="reduce") as site:
        page = site.open("dc1/kv/app/")
        expect(page.get_by_role("link", name="motd")).to_be_visible()
        put(agent, "app/calm", b"1")
        expect(page.get_by_role("link", name="calm")).to_be_visible()
        assert page.evaluate("document.getAnimations().length") == 0
        call_api(agent, "DELETE", "/v1/kv/app/calm")


def test_back_and_forward_restore_position_and_search(site: BrowserTab) -> None:
    page = site.open("dc1/kv/many/?filter=key-0")
    expect(page.get_by_role("link", name="key-0000")).to_be_visible()
    page.evaluate("window.scrollTo(0, 40 * 600)")
    expect(page.get_by_role("link", name="key-0600")).to_be_in_viewport()
    page.get_by_role("link", name="key-0600").click()
    expect(page.locator("h1")).to_have_text("key-0600")
    page.go_back()
    expect(page.get_by_role("link", name="key-0600")).to_be_in_viewport()
    expect(page.get_by_role("searchbox", name="Filter this folder")).to_have_value("key-0")
    page.go_forward()
    expect(page.locator("h1")).to_have_text("key-0600")
    page.go_back()
    expect(page.get_by_role("link", name="key-0600")).to_be_in_viewport()
    page.reload()
    expect(page.get_by_role("link", name="key-0600")).to_be_in_viewport()


def test_only_the_real_leader_is_marked_when_two_nodes_share_an_address(site: BrowserTab, seeded: Cluster) -> None:
    agent, leader = seeded.agents[0], seeded.leader()
    body = json.dumps({"Node": "double", "Address": leader.address}).encode()
    call_api(agent, "PUT", "/v1/catalog/register", body)
    page = site.open("dc1/nodes")
    table = page.get_by_role("table", name="Nodes")
    expect(table).to_contain_text("double")
    expect(table.get_by_text("Leader", exact=True)).to_have_count(1)
    expect(table.get_by_role("row").filter(has_text=leader.name)).to_contain_text("Leader")
    call_api(agent, "PUT", "/v1/catalog/deregister", json.dumps({"Node": "double"}).encode())


def test_docker_engine_addresses_do_not_wrap_in_the_session_list(site: BrowserTab) -> None:
    page = site.open("dc1/sessions")
    links = page.get_by_role("table", name="Sessions").get_by_role("link", name="docker/nodes/192.168.10.")
    expect(links).to_have_count(3)
    lines = links.evaluate_all(
        """(all) => all.map((each) => {
            const range = document.createRange();
            range.selectNodeContents(each.lastChild);
            return [range.toString().slice(0, 11), range.getClientRects().length];
        })"""
    )
    assert lines == [["192.168.10.", 1]] * 3


def test_landing_page_can_be_changed_in_the_settings_and_reset(site: BrowserTab, seeded: Cluster) -> None:
    page = site.open("settings")
    page.get_by_label("services, as in Consul").check()
    site.open("")
    expect(page).to_have_url(f"{site.base}/ui/dc1/services")
    site.open("settings")
    page.get_by_role("button", name="Reset all settings").click()
    page.get_by_role("dialog").get_by_role("button", name="Reset", exact=True).click()
    site.open("")
    expect(page).to_have_url(f"{site.base}/ui/dc1/overview")
