"""Nodes, services and checks in the page: order, filters, what changes and what goes while it is looked at."""

import json
from typing import Any

import pytest

from tests.kit.processes import Cluster, call_api
from tests.support.browser_settings import DESKTOP
from tests.ui.seeding import register_service
from tests.ui.site_under_test import BrowserTab

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = pytest.mark.slow


def test_a_check_that_turns_critical_moves_its_service_to_the_top(site: BrowserTab, seeded: Cluster) -> None:
    agent = seeded.agents[0]
    page = site.open("dc1/services?sort=Status%3Aasc")
    rows = page.get_by_role("table", name="Services").get_by_role("row")
    expect(rows.nth(1)).to_contain_text("db")
    register_service(agent, "db", "passing", [])
    expect(rows.nth(1)).to_contain_text("cache")
    register_service(agent, "web", "critical", ["v1"])
    expect(rows.nth(1)).to_contain_text("web")
    register_service(agent, "web", "passing", ["v1", "blue"])
    register_service(agent, "db", "critical", ["primary"])


def test_a_check_of_a_node_counts_for_its_services(site: BrowserTab, seeded: Cluster) -> None:
    agent = seeded.agents[0]
    for node in ("ill", "well"):
        body = {"Node": node, "Address": "10.1.1.9", "Service": {"Service": "spread"}}
        body |= {"Check": {"Name": "disk", "Status": "warning" if node == "ill" else "passing"}}
        call_api(agent, "PUT", "/v1/catalog/register", json.dumps(body).encode())
    page = site.open("dc1/services?filter=spread")
    row = page.get_by_role("table", name="Services").get_by_role("row").nth(1)
    expect(row.get_by_role("cell").nth(1)).to_have_text("warning1 of 2")
    expect(row.get_by_role("cell").nth(2)).to_have_text("2")
    for node in ("ill", "well"):
        call_api(agent, "PUT", "/v1/catalog/deregister", json.dumps({"Node": node}).encode())


def test_the_overview_tells_the_age_of_the_last_snapshot(site: BrowserTab, seeded: Cluster) -> None:
    agent = seeded.agents[0]
    page = site.open("dc1/overview")
    body = {"Node": "backups", "Address": "10.1.1.9", "Service": {"Service": "consul-snapshot"}}
    check = {"Name": "snapshots", "ServiceID": "consul-snapshot", "Notes": "2020-01-01T00:00:00Z"}
    for status, warnings in (("passing", 0), ("critical", 1)):
        call_api(
            agent, "PUT", "/v1/catalog/register", json.dumps(body | {"Check": check | {"Status": status}}).encode()
        )
        expect(page.get_by_text("no new one is taken")).to_have_count(warnings)
        expect(page.get_by_role("link", name="Last snapshot")).to_contain_text("days ago")
    call_api(agent, "PUT", "/v1/catalog/deregister", json.dumps({"Node": "backups"}).encode())


def test_the_overview_keeps_the_last_snapshot_of_a_stopped_snapshot_agent(site: BrowserTab, seeded: Cluster) -> None:
    agent, key = seeded.agents[0], "consul-snapshot/last-backup"
    agent.kv_put(key, b'{"Time": "2020-01-01T00:00:00Z", "Saved": true}')
    try:
        line = site.open("dc1/overview").get_by_role("listitem").filter(has_text="Last snapshot")
        expect(line).to_contain_text("days ago no new one is taken")
    finally:
        call_api(agent, "DELETE", f"/v1/kv/{key}")


def test_clicking_a_tag_filters_services_and_the_filter_survives_a_reload(site: BrowserTab) -> None:
    page = site.open("dc1/services")
    page.get_by_role("button", name="blue").click()
    expect(page.get_by_text("1 of 4")).to_be_visible()
    page.reload()
    expect(page.get_by_role("searchbox", name="Filter services")).to_have_value("tag:blue")
    page.get_by_role("link", name="web", exact=True).click()
    expect(page.locator("h1")).to_contain_text("web")
    page.go_back()
    expect(page.get_by_text("1 of 4")).to_be_visible()


def test_node_list_takes_its_status_filter_and_sort_order_from_the_url(site: BrowserTab) -> None:
    page = site.open("dc1/nodes?status=empty,warning&sort=Node:desc")
    rows = page.get_by_role("table", name="Nodes").get_by_role("row")
    expect(rows).to_have_count(2)
    page.get_by_role("button", name="Status: none").click()
    page.get_by_role("button", name="Status: warning").click()
    expect(rows).to_have_count(5)
    expect(rows.nth(1)).to_contain_text("outside")
    page.get_by_role("button", name="Node", exact=False).first.click()
    expect(rows.nth(1)).to_contain_text("docker1")


def test_a_service_that_is_deregistered_while_open_stays_on_the_page(site: BrowserTab, seeded: Cluster) -> None:
    agent = seeded.agents[0]
    register_service(agent, "brief", "passing", [])
    page = site.open("dc1/services/brief")
    table = page.get_by_role("table", name="Instances of brief")
    expect(table).to_contain_text("10.1.1.1:80")
    body = json.dumps({"Node": "outside", "ServiceID": "brief"}).encode()
    call_api(agent, "PUT", "/v1/catalog/deregister", body)
    expect(page.get_by_text("This service was deregistered while it was open")).to_be_visible()
    expect(table).to_contain_text("10.1.1.1:80")


def test_an_instance_shows_its_checks(site: BrowserTab) -> None:
    page = site.open("dc1/services/db/instances/outside/db")
    expect(page.locator(".checks .card").first).to_contain_text("critical")
    expect(page.get_by_label("Output of db answers")).to_contain_text("connect: connection refused")


def test_an_event_that_is_fired_is_listed(site: BrowserTab) -> None:
    page = site.open("dc1/events")
    page.get_by_role("button", name="Fire an event").click()
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("Name").fill("from-the-page")
    dialog.get_by_label("Payload").fill("<b>text</b>")
    dialog.get_by_role("button", name="Fire", exact=True).click()
    expect(page.get_by_role("row").nth(1)).to_contain_text("from-the-page")
    expect(page.get_by_role("row").nth(1)).to_contain_text("<b>text</b>")


def test_node_page_shows_round_trip_times_to_the_other_nodes(site: BrowserTab) -> None:
    page = site.open("dc1/nodes/docker1/round-trip-time")
    table = page.get_by_role("table", name="Round-trip times")
    expect(table.get_by_role("row")).to_have_count(3, timeout=60_000)
    for name in ("docker2", "docker3"):
        expect(table.get_by_role("row").filter(has_text=name)).to_contain_text("ms")
    site.open("dc1/nodes")
    expect(page.get_by_role("table", name="Nodes")).to_contain_text("Round trip")


def test_a_failed_member_is_said_to_have_failed(browser: Any, fresh: Cluster) -> None:
    lost = fresh.followers()[0]
    with BrowserTab(browser, fresh.leader().http_url, DESKTOP) as site:
        page = site.open("dc1/nodes")
        table = page.get_by_role("table", name="Nodes")
        expect(table.get_by_text("alive", exact=True)).to_have_count(3)
        lost.kill9()
        row = table.get_by_role("row").filter(has_text=lost.name)
        expect(row).to_contain_text("failed")
        expect(table.get_by_text("Leader", exact=True)).to_have_count(1)
