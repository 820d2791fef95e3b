"""The comparison of the servers' state on the overview."""

import json
from pathlib import Path
from typing import Any

import pytest

from tests.kit.processes import Cluster, wait_for
from tests.process.servers import key_dropping_agent
from tests.support.browser_settings import DESKTOP
from tests.ui.accessibility import look_at
from tests.ui.site_under_test import BrowserTab

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = pytest.mark.slow

VERIFY = "**/v1/operator/raft/verify*"
MARKUP = "<img src=x onerror='window.hacked=1'>"


def test_overview_reports_diverged_server_state_until_it_is_repaired(browser: Any, tmp_path: Path) -> None:
    settings = tmp_path / "verification.hcl"
    settings.write_text('raft_verification { interval = "0s"  repair = false }')
    with Cluster(tmp_path, size=3, extra=["-ui", f"-config-file={settings}"]) as cluster:
        good, _, faulty = cluster.agents
        faulty.command = list(key_dropping_agent.COMMAND)
        cluster.start()
        with BrowserTab(browser, good.http_url, DESKTOP) as site:
            page = site.open("dc1/overview")
            button, verdict = page.get_by_role("button", name="Verify now"), page.locator("#verdict")
            card = page.locator(".card").filter(has_text=faulty.name)
            expect(page.locator("#verification")).to_contain_text("have not compared their state yet")
            assert site.writes == []
            button.click()
            expect(page.locator(".card").get_by_text("agrees")).to_have_count(3)
            expect(page.locator("#verification")).to_contain_text(" s ago.")
            look_at(site, tmp_path, "agrees")

            good.kv_put("dropped/key", b"x")
            button.click()
            expect(verdict).to_contain_text("The servers disagree. docker3 differs in the table")
            expect(verdict).to_contain_text("keys")
            expect(card).to_contain_text("it is out of service")
            look_at(site, tmp_path, "differs")
            with BrowserTab(browser, faulty.http_url, DESKTOP) as at_faulty:
                expect(at_faulty.open("dc1/overview").locator("#verdict")).to_contain_text("docker3 differs")

            settings.write_text('raft_verification { interval = "0s" }')
            assert faulty.request("PUT", "/v1/agent/reload").status == 200
            button.click()
            wait_for("the repair", lambda: faulty.request("GET", "/v1/status/ready").status == 200)
            expect(card).to_contain_text("agrees")
            expect(card).to_contain_text("diverged/state-")
            expect(verdict).not_to_contain_text("disagree")
            look_at(site, tmp_path, "repaired")
    cluster.assert_no_tracebacks()


@pytest.mark.access_control
def test_read_only_token_sees_the_escaped_verification_result_but_no_verify_button(site: BrowserTab) -> None:
    server = {"ID": "", "Node": MARKUP, "Status": "differs", "Tables": [MARKUP], "Detail": MARKUP, "Copies": []}
    result = {"Status": "differs", "Time": "2020-01-01T00:00:00Z", "Servers": [server]}

    def authorize(route: Any) -> None:
        route.fulfill(json=[{"Allow": each["Access"] == "read"} for each in json.loads(route.request.post_data)])

    def with_acls(route: Any) -> None:
        page = route.fetch()
        route.fulfill(response=page, body=page.text().replace('data-access="open"', 'data-access="by-token"'))

    site.page.route("**/ui/dc1/overview", with_acls)
    site.page.route("**/v1/internal/acl/authorize*", authorize)
    site.page.route(VERIFY, lambda route: route.fulfill(json=result))
    page = site.open("dc1/overview")
    expect(page.locator("#verdict")).to_contain_text(f'{MARKUP} differs in the table "{MARKUP}": {MARKUP}.')
    expect(page.locator("#verification")).to_contain_text("days ago")
    expect(page.get_by_role("button", name="Verify now")).to_have_count(0)


def test_overview_shows_no_alarm_when_the_raft_verify_endpoint_returns_404(site: BrowserTab) -> None:
    site.page.route(VERIFY, lambda route: route.fulfill(status=404, body="Invalid URL path"))
    with site.page.expect_response(VERIFY):
        page = site.open("dc1/overview")
    expect(page.locator("#verdict")).not_to_contain_text("disagree")
    expect(page.locator("#verification")).to_have_count(0)
