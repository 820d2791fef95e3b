"""The page while servers stop and leaders change: it says so, keeps what it had, and recovers by itself."""

import shutil
from pathlib import Path
from typing import Any

import pytest

from pyconsul.gossip.member import LEFT
from tests.kit.processes import Cluster, call_api, wait_for, wan_members, whole_cluster
from tests.support.browser_settings import DESKTOP
from tests.ui.seeding import ENGINES, put, register_engine, register_service
from tests.ui.site_under_test import BrowserTab

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = pytest.mark.slow


def test_open_overview_shows_the_new_leader_and_degraded_status_after_a_leader_kill(
    browser: Any, fresh: Cluster
) -> None:
    watched, leader = fresh.followers()[0], fresh.leader()
    register_service(watched, "db", "passing", [])
    with BrowserTab(browser, watched.http_url, DESKTOP) as site:
        page = site.open("dc1/overview")
        expect(page.locator(".card.leader")).to_contain_text(leader.name)
        expect(page.locator("#verdict")).to_contain_text("Healthy. All 3 servers are alive")
        register_service(watched, "db", "critical", [])
        leader.kill9()
        expect(page.locator(".card.leader")).not_to_contain_text(leader.name)
        expect(page.locator("#verdict")).to_contain_text(f"Degraded. {leader.name} is not alive")
        expect(page.locator("#verdict")).to_contain_text("survives no further loss. db has no passing instance")
        expect(page.locator("#verdict")).to_contain_text("1 service is degraded. 1 node is critical.")
        expect(page.locator(".alarms li").last).to_contain_text("db 1 of 1 instance, on outside")
        expect(page.locator(".feed")).to_contain_text("leads now")


@pytest.mark.explore
def test_overview_reports_a_dead_server_removed_by_autopilot_until_it_is_replaced(browser: Any, tmp_path: Path) -> None:
    with whole_cluster(tmp_path, 3, ["-ui"], failover=True) as cluster:
        watched, _, dead = cluster.agents
        client = cluster.start_client(9)
        cluster.wait_until_whole()
        for server in cluster.agents:  # like servers that were added later
            at = server.arguments.index("-bootstrap-expect")
            del server.arguments[at : at + 2]
            server.restart()
            cluster.wait_until_whole()
        dead.kill9()
        wait_for("autopilot has removed it", lambda: watched.members()[dead.name] == LEFT, deadline_s=180)
        with BrowserTab(browser, client.http_url, DESKTOP) as site:
            verdict = site.open("dc1/overview").locator("#verdict")
            expect(verdict).to_contain_text(f"Degraded. {dead.name} has left, or was removed after a failure.")
            expect(site.open("dc1/nodes").get_by_role("row").filter(has_text=dead.name)).to_contain_text("or removed")
        with BrowserTab(browser, watched.http_url, DESKTOP) as site:
            verdict = site.open("dc1/overview").locator("#verdict")
            expect(verdict).to_contain_text(f"Degraded. {dead.name} has failed, and was removed. The cluster works")
            expect(site.page.locator(".figure").filter(has_text="Services")).to_contain_text(
                "not counting lost servers"
            )
            row = site.open("dc1/nodes").get_by_role("row").filter(has_text=dead.name)
            expect(row).to_contain_text("failed, removed")
            site.open("dc1/overview")
            cluster.add(cluster.new_agent(4, ["-retry-join", watched.address])).start()
            expect(verdict).to_contain_text("Healthy. All 3 servers are alive")


@pytest.mark.explore
def test_a_server_that_has_left_is_not_named_as_dead(browser: Any, tmp_path: Path) -> None:
    with whole_cluster(tmp_path, 3, ["-ui"], failover=True) as cluster:
        watched, leaving = cluster.followers()
        wait_for("all are in the WAN pool", lambda: len(wan_members(watched)) == 3)
        call_api(leaving, "PUT", "/v1/agent/leave")
        wait_for("it has left", lambda: watched.members()[leaving.name] == LEFT)
        with BrowserTab(browser, watched.http_url, DESKTOP) as site:
            verdict = site.open("dc1/overview").locator("#verdict")
            for _ in range(2):  # by the second response, the page shows the first
                site.page.wait_for_event("response", lambda response: "wan=1" in response.url)
            expect(verdict).to_contain_text("Single point of failure. Two servers work")
            expect(verdict).not_to_contain_text(leaving.name)


def test_page_shows_a_banner_and_disables_writes_while_there_is_no_leader(browser: Any, fresh: Cluster) -> None:
    watched, second, third = fresh.agents
    with BrowserTab(browser, watched.http_url, DESKTOP) as site:
        page = site.open("dc1/kv/docker/nodes/")
        expect(page.get_by_role("link", name=ENGINES[0], exact=True)).to_be_visible()
        second.kill9()
        third.kill9()
        expect(page.get_by_text("No leader since")).to_be_visible()
        create = page.get_by_role("button", name="Create", exact=True)
        expect(create).to_be_disabled()
        expect(create).to_have_attribute("title", "The cluster has no leader, so nothing can be written")
        # Pages opened now show what this server has, and that there is no leader, before any time has passed.
        page.clock.set_fixed_time(page.evaluate("Date.now()"))
        page.reload()
        expect(page.get_by_text("No leader since")).to_be_visible()
        expect(create).to_be_disabled()
        expect(page.get_by_role("link", name=ENGINES[0], exact=True)).to_be_visible()
        page.get_by_role("link", name=ENGINES[0], exact=True).click()
        expect(page.get_by_label("Value as text")).to_have_text(ENGINES[0])
        expect(page.get_by_text("No leader since")).to_be_visible()
        page.get_by_role("link", name="Overview").click()
        expect(page.locator(".banner")).to_contain_text("1 of 3 servers is alive, 2 are needed. Start 1 of these again")
        expect(page.locator("#verdict")).to_have_count(0)
        expect(page.locator(".checklist")).to_contain_text("One loss survivable (not yet)")
        second.start()
        third.start()
        expect(page.get_by_text("No leader since")).to_have_count(0)
        page.get_by_role("navigation", name="Pages").get_by_role("link", name="Key/Value").click()
        create.click()
        page.get_by_label("Name").fill("written-again")
        page.get_by_role("button", name="Create the key").click()
        expect(page.get_by_text("Created written-again")).to_be_visible()


def test_page_keeps_its_data_while_the_agent_is_down_and_reconnects_afterwards(browser: Any, fresh: Cluster) -> None:
    watched = fresh.agents[0]
    with BrowserTab(browser, watched.http_url, DESKTOP) as site:
        page = site.open("dc1/docker")
        engines = page.get_by_role("table", name="Engines")
        expect(engines).to_contain_text(ENGINES[2])
        watched.kill9()
        expect(page.get_by_text("Cannot reach")).to_be_visible()
        expect(page.get_by_role("button", name="Offline")).to_be_visible()
        expect(engines).to_contain_text(ENGINES[2])
        page.get_by_role("link", name="Overview").click()
        expect(page.locator("main")).to_contain_text("This agent shows the cluster once it answers")
        page.get_by_role("link", name="Docker").click()
        expect(engines).to_contain_text(ENGINES[2])
        watched.start()
        expect(page.get_by_text("Cannot reach")).to_have_count(0)
        register_engine(fresh.agents[1], "10.4.4.4:2375")
        expect(engines).to_contain_text("10.4.4.4:2375")


def test_an_engine_that_stops_renewing_its_session_is_reported(browser: Any, fresh: Cluster) -> None:
    register_engine(fresh.agents[1], "10.5.5.5:2375", ttl="10s")
    with BrowserTab(browser, fresh.followers()[0].http_url, DESKTOP) as site:
        page = site.open("dc1/docker")
        expect(page.locator("#docker-problems")).to_contain_text("Engine 10.5.5.5:2375 stopped renewing its session")
        expect(page.get_by_role("table", name="Engines")).not_to_contain_text("10.5.5.5:2375")


def test_page_shows_no_new_keys_while_live_updates_are_paused(browser: Any, fresh: Cluster) -> None:
    with BrowserTab(browser, fresh.agents[0].http_url, DESKTOP) as site:
        page = site.open("dc1/kv/paused/")
        expect(page.get_by_text("No key begins with paused/")).to_be_visible()
        page.get_by_role("button", name="Live").click()
        expect(page.get_by_text("Paused since")).to_be_visible()
        put(fresh.agents[1], "paused/key", b"1")
        put(fresh.agents[0], "paused/other", b"1")
        page.get_by_role("link", name="Overview").click()
        page.go_back()
        expect(page.get_by_text("No key begins with paused/")).to_be_visible()
        page.get_by_role("button", name="Follow again").click()
        expect(page.get_by_role("link", name="key", exact=True)).to_be_visible()


def test_two_windows_keep_few_requests_open_and_do_not_delay_a_save(browser: Any, fresh: Cluster) -> None:
    agent = fresh.agents[0]
    put(agent, "two/windows", b"1")
    with BrowserTab(browser, agent.http_url, DESKTOP) as site:
        waiting: set[Any] = set()
        second = site.context.new_page()
        for page in (site.page, second):
            page.on("request", lambda request: waiting.add(request) if "wait=" in request.url else None)
            page.on("requestfinished", lambda request: waiting.discard(request))
            page.on("requestfailed", lambda request: waiting.discard(request))
        site.open("dc1/overview")
        second.goto(f"{site.base}/ui/dc1/kv/two/windows/edit")
        second.get_by_role("button", name="Edit", exact=True).click()
        second.get_by_role("textbox", name="Value of two/windows").fill("2")
        assert len(waiting) <= 4
        second.keyboard.press("Control+s")
        expect(second.get_by_text("Saved two/windows")).to_be_visible()


def test_a_frozen_agent_is_said_to_be_out_of_reach(browser: Any, fresh: Cluster) -> None:
    agent = fresh.agents[0]
    with BrowserTab(browser, agent.http_url, DESKTOP) as site:
        page = site.open("dc1/kv/docker/nodes/")
        expect(page.get_by_role("link", name=ENGINES[0], exact=True)).to_be_visible()
        agent.pause()
        expect(page.get_by_role("button", name="Offline")).to_be_visible()
        agent.resume()
        expect(page.get_by_role("button", name="Live")).to_be_visible()


def test_editor_with_unsaved_changes_can_be_left_while_offline(site: BrowserTab) -> None:
    page = site.open("dc1/kv/app/motd/edit")
    page.get_by_role("button", name="Edit", exact=True).click()
    page.get_by_role("textbox", name="Value of app/motd").fill("typed")
    page.route("**/v1/**", lambda route: route.abort())
    expect(page.get_by_role("button", name="Offline")).to_be_visible()
    page.get_by_role("link", name="Nodes").click()
    page.get_by_role("dialog").get_by_role("button", name="Leave").click()
    expect(page.locator("h1")).to_have_text("Nodes")


def test_page_drops_old_keys_when_the_agent_restarts_with_an_empty_data_dir(browser: Any, tmp_path: Path) -> None:
    with Cluster(tmp_path, size=1, extra=["-ui"]) as cluster:
        cluster.start()
        agent = cluster.agents[0]
        for number in range(50):  # so that the new store's index is lower for long
            put(agent, "gone/key", str(number).encode())
        with BrowserTab(browser, agent.http_url, DESKTOP) as site:
            page = site.open("dc1/kv")
            expect(page.get_by_role("link", name="gone/")).to_be_visible()
            agent.kill9()
            shutil.rmtree(agent.data_dir)
            agent.start()
            expect(page.get_by_text("There are no keys yet")).to_be_visible()
