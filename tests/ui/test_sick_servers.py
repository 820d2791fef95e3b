"""A sick server on the overview, and for ``doctor``."""

from pathlib import Path
from typing import Any

import pytest

from tests.kit.processes import Cluster, run_command, wait_for
from tests.process.monitoring import hanging_disk_agent
from tests.support.browser_settings import DESKTOP
from tests.ui.accessibility import look_at
from tests.ui.site_under_test import BrowserTab

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = pytest.mark.slow

STALLED = "this server's disk is stalled"


@pytest.mark.storage
def test_overview_and_doctor_report_a_server_with_a_hung_disk_until_it_recovers(browser: Any, tmp_path: Path) -> None:
    with Cluster(tmp_path, size=3, extra=["-ui"], failover=True) as cluster:
        for agent in cluster.agents:
            agent.command = hanging_disk_agent.command(agent.data_dir)
        cluster.start()
        sick, good = cluster.leader(), cluster.followers()[0]
        hang = sick.data_dir / hanging_disk_agent.HANG
        with BrowserTab(browser, good.http_url, DESKTOP) as site:
            page = site.open("dc1/overview")
            verdict, card = page.locator("#verdict"), page.locator(".card").filter(has_text=sick.name)
            hang.touch()
            good.kv_put("key", b"x")
            expect(verdict).to_contain_text(f"Degraded. {sick.name} is alive, but sick since", timeout=60_000)
            expect(verdict).to_contain_text(STALLED)
            expect(verdict).to_contain_text("The cluster works, it survives no further loss.")
            expect(card).to_contain_text(STALLED)
            look_at(site, tmp_path, "sick")

            def doctor_names_it() -> bool:
                for agent in (good, sick):
                    found = run_command("doctor", address=agent.address)
                    assert found.returncode == 2, found
                    assert found.stdout.startswith(f"1. The server {sick.name} is sick since"), found
                return True

            wait_for("doctor names the server, except while it transfers its leadership", doctor_names_it)

            hang.unlink()
            expect(verdict).to_contain_text("Healthy.", timeout=60_000)
            expect(card).not_to_contain_text(STALLED)
    cluster.assert_no_tracebacks()
