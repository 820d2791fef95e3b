"""The page "Load": who loads the servers, and what takes their memory."""

import re
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any
from urllib.parse import quote
from uuid import uuid4

import pytest

from tests.kit.processes import MANAGEMENT, AgentProcess
from tests.support.browser_settings import DESKTOP
from tests.ui.accessibility import look_at
from tests.ui.site_under_test import BrowserTab
from tests.ui.with_acls import cluster_with_acls, open_as, token_with, write

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = pytest.mark.slow

TOP = "**/v1/operator/top?*"
HOSTILE = "<img src=x onerror=window.hacked=1>&#\u05d0\u05d1" + "W" * 500
RECORD_MEASUREMENTS = """
    const original = fetch;
    window.measurements = [];
    window.fetch = (url, options) => {
        if (url.includes('operator/top')) measurements.push(options.signal);
        return original(url, options);
    };
"""
SET_VISIBILITY = """(state) => {
    Object.defineProperty(document, 'visibilityState', { value: state, configurable: true });
    document.dispatchEvent(new Event('visibilitychange'));
}"""


@pytest.fixture(scope="module")
def agent(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AgentProcess]:
    """A server with a client that retries a refused read, one with an unknown token, and a prefix that grows."""
    with cluster_with_acls(tmp_path_factory.mktemp("load")) as cluster, ThreadPoolExecutor() as pool:
        cluster.start()
        server, done = cluster.agents[0], threading.Event()
        refused = write(server, "acl/token", {"Description": "billing worker"})["SecretID"]
        server.kv_put(f"jobs/{quote(HOSTILE)}/large", b"x" * 400_000)

        def load() -> None:
            while not done.wait(0.05):
                for token in (refused, refused, refused, "unknown"):
                    server.request("GET", "/v1/kv/billing/config", token=token)
                server.kv_put(f"jobs/results/{uuid4()}", b"x")

        running = pool.submit(load)
        yield server
        done.set()
        running.result()
    cluster.assert_no_tracebacks()


@pytest.fixture
def site(browser: Any, agent: AgentProcess) -> Iterator[BrowserTab]:
    with BrowserTab(browser, agent.http_url, DESKTOP) as opened:
        opened.page.add_init_script(RECORD_MEASUREMENTS)
        yield opened


def first_row(page: Any, table: str) -> Any:
    return page.get_by_role("table", name=table).get_by_role("row").nth(1)


def test_load_page_shows_a_client_retrying_denied_reads_and_the_fastest_growing_prefix(
    site: BrowserTab, tmp_path: Path
) -> None:
    page = open_as(site, MANAGEMENT, "dc1/load")
    page.get_by_role("button", name="Errors/s").click()
    row = first_row(page, "Requests")
    expect(row).to_contain_text(re.compile(r"127\..*billing worker.*GET /v1/kv/.*HTTP 403"))
    expect(row.get_by_role("link", name="config")).to_have_attribute("href", "/ui/dc1/kv/billing/config/edit")
    look_at(site, tmp_path, "requests")
    page.get_by_role("button", name="Token", exact=True).click()
    expect(row.get_by_role("link")).to_have_text(["billing worker"])

    page.locator(".figure", has_text="Fastest growth").get_by_role("link", name="jobs/").press("Enter")
    expect(first_row(page, "Prefixes")).to_contain_text(re.compile(r"jobs/results/\+\d"))
    assert site.path == "dc1/load?sort=errors%3Adesc&by=token&prefix=jobs%2F&tab=memory"
    page.get_by_role("table", name="Prefixes").get_by_role("button", name="Size").click()
    expect(first_row(page, "Prefixes")).to_contain_text(HOSTILE)
    look_at(site, tmp_path, "memory")
    with page.expect_request(re.compile(r"top\?stale=.*&server=docker1")):
        page.get_by_role("link", name="docker1").click()
    assert (site.writes, site.failed) == ([], [])


def test_the_page_needs_operator_read_and_marks_hidden_names(site: BrowserTab, agent: AgentProcess) -> None:
    page = site.open("dc1/load")
    expect(page.get_by_text("This needs the permission operator:read")).to_be_visible()
    assert page.evaluate("measurements.length") == 0
    open_as(site, token_with(agent, 'operator = "read"'), "dc1/load")
    requests = page.get_by_role("table", name="Requests")
    expect(requests.get_by_role("row").filter(has_text="unknown token")).to_contain_text("hidden key")
    expect(requests.get_by_role("link")).to_have_count(0)


def test_load_page_aborts_its_measurement_request_when_paused_hidden_or_left(site: BrowserTab) -> None:
    page = site.page
    page.route(TOP, lambda _: None)  # measurements never end by themselves
    with page.expect_request(TOP):
        open_as(site, MANAGEMENT, "dc1/load?duration=30s")
    for stop, resume in (
        (page.get_by_role("button", name="Live").click, page.get_by_role("button", name="Follow again").click),
        (lambda: page.evaluate(SET_VISIBILITY, "hidden"), lambda: page.evaluate(SET_VISIBILITY, "visible")),
        (page.get_by_role("link", name="Settings").click, lambda: page.keyboard.type("gl")),
    ):
        with page.expect_event("requestfailed", lambda request: "operator/top" in request.url, timeout=20_000):
            stop()
        assert page.evaluate("measurements.every((signal) => signal.aborted)")
        with page.expect_request(TOP):
            resume()


def test_load_page_explains_an_unknown_unsupported_or_unreachable_server(site: BrowserTab) -> None:
    page = open_as(site, MANAGEMENT, "dc1/load?server=gone")
    expect(page.get_by_text('Unknown server "gone"')).to_be_visible()
    expect(page.get_by_role("link", name="All servers")).to_have_attribute("href", "/ui/dc1/load")
    for response, text in (
        ({"status": 404, "body": "Invalid URL path"}, "Consul, or pyconsul before 0.4.0"),
        ({"json": {"Servers": [{"Node": "s2", "Error": "i/o timeout"}]}}, "s2 was not measuredi/o timeout"),
    ):
        page.route(TOP, lambda route, _, response=response: route.fulfill(**response))
        site.open("dc1/load")
        expect(page.locator(".notice")).to_contain_text(text)
