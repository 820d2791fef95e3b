"""Capacity warnings on the overview, and for ``doctor``."""

from pathlib import Path
from typing import Any

import pytest

from tests.kit.processes import Cluster, call_api, run_command
from tests.support.browser_settings import DESKTOP
from tests.ui.accessibility import look_at
from tests.ui.site_under_test import BrowserTab

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = [pytest.mark.slow, pytest.mark.storage]

FOLDER = "<b>leak/"


def test_nearly_full_quota_shows_a_warning_that_names_the_largest_prefix(browser: Any, tmp_path: Path) -> None:
    with Cluster(tmp_path, size=1, extra=["-ui", "-hcl", "limits { quota_bytes = 1000000 }"]) as cluster:
        cluster.start()
        agent = cluster.leader()
        for number in range(3):
            agent.kv_put(f"{FOLDER}{number}", b"x" * 300_000)
        found = run_command("doctor", address=agent.address)
        assert found.returncode == 2 and "limits.quota_bytes" in found.stdout and f'is "{FOLDER}"' in found.stdout
        assert call_api(agent, "GET", "/v1/operator/autopilot/health")["Healthy"]
        assert agent.request("GET", "/v1/status/ready").status == 200
        with BrowserTab(browser, agent.http_url, DESKTOP) as site:
            notice = site.open("dc1/overview").locator(".notice").filter(has_text="running out of room")
            expect(notice).to_contain_text(f"{agent.name} warns that the state takes 0.9 MiB of the 1.0 MiB")
            expect(notice).to_contain_text(f'the largest prefix is "{FOLDER}"')
            look_at(site, tmp_path, "capacity")
            call_api(agent, "DELETE", "/v1/kv/?recurse")
            expect(notice).to_have_count(0, timeout=30_000)
    cluster.assert_no_tracebacks()
