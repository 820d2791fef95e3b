"""The page of an agent that takes no writes from here, and of one without access control."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from pyconsul.testing.processes import Cluster
from tests.ui.browser_settings import DESKTOP
from tests.ui.seeding import put
from tests.ui.site_under_test import Site

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = pytest.mark.slow

WRITING = ("Create", "Import", "Move", "Delete", "Edit", "Rename", "Duplicate", "Save", "Invalidate session")


def expect_no_write_action(page: Any) -> None:
    for name in WRITING:
        expect(page.get_by_role("button", name=name, exact=True)).to_have_count(0)


def test_an_agent_that_takes_no_writes_from_here(browser: Any, tmp_path: Path) -> None:
    closing = tmp_path / "closing.json"
    closing.write_text("{}")
    with Cluster(tmp_path, size=1, extra=["-ui", f"-config-file={closing}"]) as cluster:
        cluster.start()
        agent = cluster.agents[0]
        put(agent, "app/key", b"value")
        closing.write_text(json.dumps({"http_config": {"allow_write_http_from": ["192.0.2.0/24"]}}))
        agent.restart()
        with Site(browser, agent.http_url, DESKTOP) as site:
            page = site.open("dc1/kv/app/")
            expect(page.get_by_text("Read-only: This agent takes no changes from this address")).to_be_visible()
            expect(page.get_by_role("link", name="key", exact=True)).to_be_visible()
            expect_no_write_action(page)
            page.get_by_role("link", name="key", exact=True).click()
            expect(page.get_by_label("Value as text")).to_have_text("value")
            expect_no_write_action(page)
            page.keyboard.press("e")
            expect(page.get_by_role("textbox", name="Value of app/key")).to_have_count(0)


@pytest.mark.parametrize("area", ["", "/tokens", "/policies", "/roles", "/auth-methods"])
def test_every_page_of_access_control_says_that_it_is_off(site: Site, area: str) -> None:
    page = site.open(f"dc1/acls{area}")
    expect(page.get_by_text("Access control is off in this cluster")).to_be_visible()
    assert "403" not in site.main_text()
