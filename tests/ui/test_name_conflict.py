"""Two agents of one name on the overview."""

from pathlib import Path
from typing import Any

import pytest

from tests.kit.processes import Cluster
from tests.support.browser_settings import DESKTOP
from tests.ui.site_under_test import BrowserTab

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = pytest.mark.slow


def test_a_node_name_conflict_shows_both_addresses(browser: Any, tmp_path: Path) -> None:
    with Cluster(tmp_path, size=1, extra=["-ui"]) as cluster:
        cluster.start()
        server = cluster.agents[0]
        newcomer = cluster.new_client(2, ["-node", server.name])
        newcomer.start()
        with BrowserTab(browser, server.http_url, DESKTOP) as site:
            both = f"The agents at {server.address} and {newcomer.address} have the same node name"
            expect(site.open("dc1/overview").locator(".notice.bad")).to_contain_text(both, timeout=60_000)
    cluster.assert_no_tracebacks()
