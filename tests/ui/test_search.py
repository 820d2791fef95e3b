"""The search over everything: reached by keyboard, and with what is rare before what is plenty."""

import json
from typing import Any
from urllib.parse import quote

import pytest

from tests.kit.processes import Cluster, call_api
from tests.ui.accessibility import violations
from tests.ui.seeding import put, put_many, register_service
from tests.ui.site_under_test import BrowserTab
from tests.ui.with_acls import write

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = pytest.mark.slow


def test_the_global_search_field_gets_the_focus_when_opened_by_shortcut_or_button(site: BrowserTab) -> None:
    page = site.open("dc1/kv/app/")  # which has a search field of its own
    field = page.get_by_role("searchbox", name="Search all keys")
    for open_it in (
        lambda: page.keyboard.press("Control+k"),
        page.get_by_role("button", name="Search everything").click,
    ):
        expect(page.get_by_role("link", name="motd")).to_be_visible()
        open_it()
        expect(field).to_be_focused()
        page.keyboard.type("gk?")
        expect(field).to_have_value("gk?")
        expect(page.get_by_role("dialog")).to_have_count(0)
        page.go_back()


def test_search_lists_matching_services_before_hundreds_of_matching_keys(site: BrowserTab, seeded: Cluster) -> None:
    agent = seeded.agents[0]
    put_many(agent, [{"Verb": "set", "Key": f"plenty/web-{number}", "Value": ""} for number in range(300)])
    for number in range(1, 7):
        register_service(agent, f"web-{number}", "passing", [])
    page = site.open("dc1/search?q=web")
    expect(page.get_by_role("heading", name="300 keys")).to_be_visible()
    rows = page.locator("[data-row]")
    expect(rows.nth(0)).to_have_text("web")
    expect(rows.nth(1)).to_have_text("web-1")
    expect(page.get_by_role("heading", name="7 instances")).to_be_visible()
    expect(rows.nth(10)).to_have_text("plenty/web-0")
    page.get_by_role("link", name="All 7").click()
    expect(page.get_by_text("7 of 10")).to_be_visible()
    for number in range(1, 7):
        body = json.dumps({"Node": "outside", "ServiceID": f"web-{number}"}).encode()
        call_api(agent, "PUT", "/v1/catalog/deregister", body)


def test_search_finds_instances_without_reloading_the_catalog_for_each_query(site: BrowserTab, seeded: Cluster) -> None:
    agent = seeded.agents[0]
    for number in range(8):
        service = {"Service": "kiosk", "ID": f"stall-{number}", "Port": 7000 + number, "Tags": [f"aisle-{number % 2}"]}
        write(agent, "catalog/register", {"Node": "market", "Address": "192.0.2.44", "Service": service})
    urls: list[str] = []
    site.page.on("request", lambda request: urls.append(request.url))
    page = site.open("dc1/search")
    field, rows = page.get_by_role("searchbox"), page.locator("[data-row]")
    field.fill("stall")
    expect(page.get_by_role("heading", name="8 instances")).to_be_visible()
    page.get_by_role("button", name="Show more instances").click()
    expect(rows).to_have_count(8)
    field.fill("aisle-1 -stall-3")
    expect(rows).to_have_text(["kiosk", "stall-1", "stall-5", "stall-7"])
    assert violations(page) == []
    field.fill("192.0.2.44:7004")
    expect(rows).to_have_text(["stall-4"])
    assert len([url for url in urls if "/v1/catalog/nodes" in url]) < 3  # once a minute
    rows.click()
    expect(page.locator("h1")).to_contain_text("stall-4")
    write(agent, "catalog/deregister", {"Node": "market"})


@pytest.mark.parametrize(
    ("typed", "found"),
    [("meta.name: foo", "yaml"), ("buried", "binary"), ("zz/java", "java"), ('"-Xmx512m"', "java")],
)
def test_the_search_of_keys_finds_plain_text_binary_values_and_whole_paths(
    site: BrowserTab, seeded: Cluster, typed: str, found: str
) -> None:
    for name, value in (("java", b"java -Xmx512m"), ("yaml", b"meta.name: foo"), ("binary", b"\0\xffburied\0")):
        put(seeded.agents[0], f"zz/{name}", value)
    page = site.open(f"dc1/kv/zz/?below=1&values=1&q={quote(typed)}")
    expect(page.locator("[data-row]")).to_have_text([found])
    call_api(seeded.agents[0], "DELETE", "/v1/kv/zz/?recurse")


def test_the_search_of_keys_explains_a_leading_minus(site: BrowserTab) -> None:
    page = site.open("dc1/kv/app/?below=1&q=-Xmx512m")
    expect(page.get_by_text("A minus leaves out")).to_contain_text('"-xmx512m"')
