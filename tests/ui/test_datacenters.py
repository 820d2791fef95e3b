"""Several datacenters in the page of one agent: chosen in its head, each with data of its own."""

import json
from pathlib import Path
from typing import Any

import pytest

from tests.kit.processes import Cluster, call_api, wait_for
from tests.support.browser_settings import DESKTOP
from tests.ui.accessibility import violations
from tests.ui.seeding import get, put, register_service
from tests.ui.site_under_test import BrowserTab

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = pytest.mark.slow

REFUSALS = (
    {"status": 501, "body": "they are Consul's"},
    {"status": 500, "body": "rpc error making call: this server is too old for it"},
)


def test_reads_and_writes_go_to_the_selected_remote_datacenter(browser: Any, tmp_path: Path) -> None:
    with Cluster(tmp_path / "one", size=1, extra=["-ui"]) as first:
        first.start()
        east = first.agents[0]
        joining = ["-datacenter=dc2", f"-retry-join-wan={east.address}"]
        with (
            Cluster(tmp_path / "two", size=1, extra=joining) as second,
            BrowserTab(browser, east.http_url, DESKTOP) as site,
        ):
            second.start()
            west = second.agents[0]
            put(east, "app/here", b"east")
            put(west, "app/there", b"west")
            put(west, "app/stays", b"west")
            wait_for(
                "the servers know each other", lambda: east.request("GET", "/v1/kv/app/there?dc=dc2").status == 200
            )
            page = site.open("dc1/kv/app/")
            expect(page.get_by_role("link", name="here")).to_be_visible()
            page.locator("summary", has_text="Datacenter dc1").click()
            assert violations(page) == []
            page.get_by_role("link", name="dc2").click()
            expect(page).to_have_url(f"{site.base}/ui/dc2/kv/app/")
            page.get_by_role("link", name="there").click()
            expect(page.get_by_label("Value as text")).to_have_text("west")
            page.get_by_role("button", name="Edit", exact=True).click()
            page.get_by_role("textbox", name="Value of app/there").fill("changed")
            page.get_by_role("button", name="Save and close").click()
            expect(page.get_by_label("Value as text")).to_have_text("changed")
            assert get(west, "app/there")["Value"] == b"changed"  # type: ignore[index]
            assert get(east, "app/there") is None
            put(east, "app/there", b"east")
            page.get_by_role("link", name="History").click()
            expect(page.get_by_label("Before the change")).to_contain_text("west")
            page.get_by_role("button", name="Restore this value").click()
            page.get_by_role("button", name="Restore", exact=True).click()
            expect(page.get_by_text("Restored app/there")).to_be_visible()
            assert (west.kv_get("app/there"), east.kv_get("app/there")) == (b"west", b"east")
            page.get_by_role("button", name="Undo").last.click()
            wait_for("the restoring is undone", lambda: west.kv_get("app/there") == b"changed")
            page.get_by_role("link", name="Value", exact=True).click()
            expect(page.get_by_label("Value as text")).to_have_text("changed")
            page.get_by_role("button", name="Delete", exact=True).click()
            page.get_by_label("Also forget all former values").check()
            page.get_by_role("button", name="Delete and forget").click()
            expect(page.get_by_text("Deleted and forgot app/there")).to_be_visible()
            assert get(west, "app/there") is None and get(east, "app/there") is not None
            assert west.request("GET", "/v1/history/app/there").json()["Changes"] == []

            call_api(west, "DELETE", "/v1/kv/app/stays")
            page.get_by_role("button", name="Restore", exact=True).click()
            expect(page.get_by_role("link", name="stays")).to_be_visible()
            wait_for("the deleted key is back", lambda: west.kv_get("app/stays") == b"west")

            page.get_by_role("link", name="Nodes").click()
            expect(page.get_by_role("table", name="Nodes")).to_contain_text(west.address)
            page.get_by_role("link", name="Load").click()
            page.get_by_role("link", name="Memory").click()
            expect(page.get_by_role("table", name="Prefixes")).to_contain_text("app/stays")
            page.get_by_role("link", name="Overview").click()
            expect(page.locator(".card.leader")).to_contain_text(west.address)
            others = page.get_by_role("region", name="Datacenters")
            expect(others.get_by_role("listitem")).to_have_text(["dc1 1 of 1 server alive", "dc2 1 of 1 server alive"])
            assert [each for each in site.failed if "/v1/kv/app/" not in each] == []  # what was deleted is 404

            # As at a client agent, which is not in the WAN pool.
            page.route("**/v1/agent/members?*wan=1*", lambda route: route.fulfill(body="[]"))
            site.open("dc2/overview")
            expect(page.locator(".card.leader")).to_contain_text(f"aliveAddress{west.address}")

            # Gossip notices it late, so the test tells it.
            members = east.request("GET", "/v1/agent/members?wan=1").json()
            gone = [{**each, "Status": 4 if each["Tags"]["dc"] == "dc2" else 1} for each in members]
            page.route("**/v1/agent/members?*wan=1*", lambda route: route.fulfill(body=json.dumps(gone)))
            expect(others).to_contain_text("dc2 not reachable")

            # Both servers are called docker1, and agent endpoints would reach the one of dc1.
            site.writes.clear()
            site.open("dc2/nodes/docker1")
            for action, said in (
                ("Start maintenance", "the agent of docker1 in dc2"),
                ("Force leave", "an agent in dc2"),
            ):
                page.get_by_role("button", name=action).click()
                expect(page.get_by_role("dialog")).to_contain_text(f"Only {said} can do this")
                page.keyboard.press("Escape")
            assert site.writes == []
            for agent in (east, west):
                register_service(agent, "twin", "critical", [])
            register_service(west, "west", "warning", [])
            site.open("dc2/overview")
            expect(page.locator(".effects")).to_contain_text("west has no passing instance since")
            site.open("dc2/services/twin/instances/outside/twin/health-checks")
            expect(page.get_by_text("Recent changes")).to_be_visible()
            page.get_by_role("button", name="Deregister").click()
            page.get_by_role("dialog").get_by_role("button", name="Deregister").click()
            expect(page.get_by_text("Deregistered twin")).to_be_visible()
            assert [len(call_api(agent, "GET", "/v1/catalog/service/twin")) for agent in (east, west)] == [1, 0]

            for refusal in REFUSALS:
                page.route("**/v1/history/**", lambda route, _, refusal=refusal: route.fulfill(**refusal))
                site.open("dc2/kv/app/stays/edit?view=history")
                expect(page.get_by_text("The servers of dc2 keep no history of keys: they run Consul")).to_be_visible()
                expect(page.get_by_label("Value as text")).to_have_text("west")
