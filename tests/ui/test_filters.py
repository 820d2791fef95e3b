"""The filters of lists and the global search find what they say, and tell how much that is."""

from collections.abc import Iterator
from typing import Any
from urllib.parse import quote

import pytest

from tests.kit.processes import AgentProcess, Cluster
from tests.support.browser_settings import PHONE
from tests.ui.seeding import check, register
from tests.ui.site_under_test import BrowserTab
from tests.ui.with_acls import write

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = pytest.mark.slow

QUOTING_TAG = 'say "hi" \\ there'
TAGS = {"live": "prod", "stage": "preprod", "lab": "non-prod", "talker": QUOTING_TAG}


@pytest.fixture(scope="module")
def agent(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AgentProcess]:
    with Cluster(tmp_path_factory.mktemp("filters"), size=1, extra=["-ui"]) as cluster:
        cluster.start()
        agent = cluster.agents[0]
        for name, tag in TAGS.items():
            register(agent, "host", {"Service": name, "Tags": [tag]}, check(name))
        register(agent, "host", {"Service": "unchecked"})
        proxy = {"Service": "live-sidecar-proxy", "Kind": "connect-proxy", "Port": 21_000}
        register(agent, "host", proxy | {"Proxy": {"DestinationServiceName": "live"}}, check("proxy", "critical"))
        for rack in ("r1", "r10"):
            write(agent, "catalog/register", {"Node": f"in-{rack}", "Address": "192.0.2.1", "NodeMeta": {"Rack": rack}})
        yield agent
    cluster.assert_no_tracebacks()


@pytest.mark.parametrize("service", ["live", "talker"])
def test_a_click_on_a_tag_lists_only_the_services_with_that_tag(tab: BrowserTab, service: str) -> None:
    page = tab.open("dc1/services")
    page.get_by_role("button", name=TAGS[service], exact=True).click()
    expect(page.locator("[data-row]")).to_have_text([service])


@pytest.mark.parametrize(
    ("path", "text", "found"),
    [("nodes", "meta.Rack:r1", "in-r1"), ("services", "status:none", "unchecked"), ("services", "sidecar", "live")],
)
def test_a_filter_finds_what_the_pages_show(tab: BrowserTab, path: str, text: str, found: str) -> None:
    page = tab.open(f"dc1/{path}?filter={quote(text)}")
    expect(page.locator("[data-row]")).to_have_text([found])


def test_a_list_that_only_a_menu_filters_has_its_count(tab: BrowserTab) -> None:
    page = tab.open("dc1/services?status=critical")
    expect(page.locator(".filter-count")).to_have_text("1 of 6")


def test_the_global_search_finds_services_by_their_exact_tag(tab: BrowserTab) -> None:
    page = tab.open("dc1/search?q=tag:prod")
    expect(page.locator("[data-row]")).to_have_text(["live"])


def test_the_global_search_says_that_nothing_matches_until_something_does(tab: BrowserTab, agent: AgentProcess) -> None:
    page = tab.open("dc1/search?q=latecomer")
    nothing = page.get_by_text("No service, instance, node or session matches “latecomer”.")
    expect(nothing).to_be_visible()
    register(agent, "late", {"Service": "latecomer"})
    try:
        expect(page.get_by_role("heading", level=2)).to_have_text(["1 service", "1 instance"])
        expect(nothing).to_have_count(0)
    finally:
        write(agent, "catalog/deregister", {"Node": "late"})


def test_the_global_search_names_a_list_that_it_cannot_read(tab: BrowserTab) -> None:
    tab.page.route("**/v1/catalog/services*", lambda route: route.fulfill(status=500, body="out of memory"))
    page = tab.open("dc1/search?q=nowhere")
    expect(page.get_by_text("Services are not searched: out of memory.")).to_be_visible()
    expect(page.get_by_text("No service,")).to_have_count(0)


def test_a_long_name_among_the_search_results_fits_a_phone(tab: BrowserTab, agent: AgentProcess) -> None:
    name = "lengthy" * 16
    register(agent, name)
    try:
        tab.page.set_viewport_size(PHONE)
        page = tab.open("dc1/search?q=lengthy")
        expect(page.locator("[data-row]")).to_have_text([name])
        assert page.evaluate("document.documentElement.scrollWidth") <= PHONE["width"]
    finally:
        write(agent, "catalog/deregister", {"Node": name})
