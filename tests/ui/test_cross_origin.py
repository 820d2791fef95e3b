"""What the web pages of others can do with an agent that the browser reaches."""

import json
from pathlib import Path
from typing import Any

import pytest

from tests.kit.processes import Cluster
from tests.support.browser_settings import CHROMIUM, DESKTOP, FLAGS
from tests.ui.seeding import put
from tests.ui.site_under_test import BrowserTab

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = [pytest.mark.slow, pytest.mark.access_control]

OLDER_BROWSER = ["--disable-features=LocalNetworkAccessChecks"]
"""Chromium 142 and later ask the user before a page reaches local addresses; others do not."""
WRITE = """async (url) => {
    const answer = await fetch(url, { method: 'PUT', body: 'written' });
    return [answer.status, await answer.text()];
}"""
OPEN_TO_READERS = {"Access-Control-Allow-Origin": "*", "Access-Control-Allow-Methods": "PUT"}
"""Without these headers, the browser itself would stop the page."""


def test_requests_from_foreign_origins_get_403_until_listed_in_allow_pages_from(browser: Any, tmp_path: Path) -> None:
    settings = tmp_path / "settings.json"
    settings.write_text(json.dumps({"http_config": {"response_headers": OPEN_TO_READERS}}))
    with Cluster(tmp_path, size=1, extra=["-ui", f"-config-file={settings}"]) as cluster:
        cluster.start()
        agent = cluster.agents[0]
        put(agent, "secret", b"of the cluster")
        port = agent.http_url.rpartition(":")[2]
        every_name = browser.browser_type.launch(
            executable_path=CHROMIUM, args=[*FLAGS, *OLDER_BROWSER, f"--host-resolver-rules=MAP * {agent.address}"]
        )
        page = every_name.new_page()

        page.route("http://elsewhere.example/", lambda route: route.fulfill(body="<h1>A page</h1>"))
        page.goto("http://elsewhere.example/")
        status, text = page.evaluate(WRITE, f"{agent.http_url}/v1/kv/secret")
        assert (status, '"elsewhere.example" may not change anything' in text) == (403, True)

        mine = f"http://elsewhere.example:{port}"
        page.goto(f"{mine}/v1/kv/secret?raw")
        expect(page.get_by_text('under the name "elsewhere.example"')).to_be_visible()
        assert page.evaluate(WRITE, f"{mine}/v1/kv/secret")[0] == 403
        assert agent.request("GET", "/v1/kv/secret?raw").body == b"of the cluster"

        with BrowserTab(every_name, f"http://docker1.lan:{port}", DESKTOP) as site:
            shown = site.open("dc1/kv/secret/edit")
            assert shown.evaluate(WRITE, "/v1/kv/own")[0] == 200
        with BrowserTab(every_name, mine, DESKTOP) as site:
            expect(site.open("dc1/kv").get_by_text("http_config.allow_pages_from").first).to_be_visible()

        settings.write_text(json.dumps({"http_config": {"allow_pages_from": ["elsewhere.example"]}}))
        assert agent.request("PUT", "/v1/agent/reload").status == 200
        assert page.evaluate(WRITE, f"{mine}/v1/kv/secret")[0] == 200
        every_name.close()
