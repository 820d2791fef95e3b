"""Work on many keys that fails half way: its report is true, names every key, and the work can be finished."""

import json
import re
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from tests.kit.processes import AgentProcess, Cluster, call_api, json_or_none, wait_for, whole_cluster
from tests.support.browser_settings import DESKTOP, PHONE
from tests.ui.accessibility import violations
from tests.ui.seeding import put, put_many
from tests.ui.site_under_test import BrowserTab

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = pytest.mark.slow

TRANSACTIONS = "**/v1/txn"
NAMES = [f"{number:03}" for number in range(300)]
TRY_AGAIN = re.compile(r"^Try .*again$")


def fill(agent: AgentProcess) -> None:
    put_many(agent, [{"Verb": "set", "Key": f"job/old/{name}", "Value": "MQ=="} for name in NAMES])


@pytest.fixture
def agent(seeded: Cluster) -> Iterator[AgentProcess]:
    """An agent with 300 keys in the folder job/old/."""
    fill(seeded.agents[0])
    yield seeded.agents[0]
    call_api(seeded.agents[0], "DELETE", "/v1/kv/job/?recurse")


def names_in(agent: AgentProcess, folder: str) -> list[str]:
    return [key.rpartition("/")[2] for key in json_or_none(agent, f"/v1/kv/job/{folder}/?keys&consistent") or []]


def prepare(site: BrowserTab, verb: str) -> Any:
    """Returns the button that starts a Move to job/new/, a Delete, or the Undo of a Delete that has succeeded."""
    page = site.open("dc1/kv/job/old/")
    dialog = page.get_by_role("dialog")
    page.get_by_role("button", name="Move" if verb == "Move" else "Delete", exact=True).click()
    if verb == "Move":
        dialog.get_by_label("To the folder").fill("job/new/")
        return dialog.get_by_role("button", name="Move 300 keys")
    dialog.get_by_label("to confirm").fill("old")
    delete = dialog.get_by_role("button", name="Delete 300 keys")
    if verb == "Delete":
        return delete
    delete.click()
    return page.get_by_role("button", name="Undo")


def at_transaction(page: Any, number: int, handle: Callable[[Any], None]) -> None:
    sent: list[Any] = []

    def count(route: Any) -> None:
        sent.append(route)
        if len(sent) == number:
            handle(route)
        else:
            route.continue_()

    page.route(TRANSACTIONS, count)


def apply_and_cut(route: Any) -> None:
    route.fetch()
    route.abort()


def refuse_for_lack_of_a_leader(route: Any) -> None:
    route.fulfill(status=500, body="No cluster leader")


def expect_finished(page: Any, agent: AgentProcess, verb: str) -> None:
    past, old, new = {
        "Move": ("Moved", [], NAMES),
        "Delete": ("Deleted", [], []),
        "Undo": ("Restored", NAMES, []),
    }[verb]
    expect(page.locator(".toast", has_text=f"{past} 300 keys")).to_be_visible()
    expect(page.get_by_role("dialog")).to_have_count(0)
    assert (names_in(agent, "old"), names_in(agent, "new")) == (old, new)


@pytest.mark.parametrize("verb", ["Move", "Delete", "Undo"])
def test_a_transaction_whose_response_is_lost_counts_as_done_if_the_servers_have_applied_it(
    site: BrowserTab, agent: AgentProcess, verb: str
) -> None:
    start = prepare(site, verb)
    expect(start).to_be_enabled()
    at_transaction(site.page, 2, apply_and_cut)
    start.click()
    expect_finished(site.page, agent, verb)


def test_a_deletion_that_cannot_be_read_back_is_reported_as_unconfirmed_and_is_undone_too(
    site: BrowserTab, agent: AgentProcess
) -> None:
    page, start, reads = site.page, prepare(site, "Delete"), re.compile(r"/v1/kv/.*consistent")
    at_transaction(page, 3, apply_and_cut)
    page.route(reads, lambda route: route.abort())
    start.click()
    dialog = page.get_by_role("dialog")
    expect(dialog).to_contain_text("Deleted 128 of 300 keys, and perhaps 64 more")
    expect(dialog.get_by_label("No confirmation came")).to_have_text("\n".join(f"job/old/{n}" for n in NAMES[128:192]))
    expect(dialog.get_by_label("Not tried")).to_have_text("\n".join(f"job/old/{n}" for n in NAMES[192:]))
    page.unroute(reads)
    dialog.get_by_role("button", name="Close").last.click()
    page.get_by_role("button", name="Undo").click()
    expect(page.get_by_text("Restored 192 keys")).to_be_visible()
    assert names_in(agent, "old") == NAMES


def test_a_failed_undo_names_every_key_and_can_be_tried_again_also_after_its_report_is_closed(
    site: BrowserTab, agent: AgentProcess
) -> None:
    page, undo = site.page, prepare(site, "Undo")
    expect(undo).to_be_visible()
    page.route(TRANSACTIONS, refuse_for_lack_of_a_leader)
    undo.click()
    dialog = page.get_by_role("dialog")
    expect(dialog).to_contain_text("Restored 0 of 300 keys")
    expect(dialog.get_by_label("The servers have no leader")).to_have_text("\n".join(f"job/old/{n}" for n in NAMES))
    page.set_viewport_size(PHONE)
    assert dialog.evaluate("dialog => dialog.scrollWidth <= dialog.clientWidth")
    assert violations(page) == []
    page.keyboard.press("Escape")
    expect(dialog).to_have_count(0)
    page.unroute(TRANSACTIONS)
    page.get_by_role("button", name="Try again").click()
    expect_finished(page, agent, "Undo")


@pytest.mark.parametrize("verb", ["Move", "Undo"])
def test_running_work_shows_its_progress_and_asks_before_a_reload(
    site: BrowserTab, agent: AgentProcess, verb: str
) -> None:
    page, start, held = site.page, prepare(site, verb), list[Any]()
    expect(start).to_be_enabled()
    at_transaction(page, 2, held.append)
    start.click()
    expect(page.get_by_role("progressbar")).to_have_attribute("value", "42" if verb == "Move" else "128")
    with page.expect_event("dialog") as asked:
        page.evaluate("setTimeout(() => location.reload())")
    assert asked.value.type == "beforeunload"
    asked.value.dismiss()
    wait_for("the second transaction", lambda: page.evaluate("1") and held)
    held[0].continue_()
    expect_finished(page, agent, verb)


def test_changed_and_added_keys_are_shown_again_and_moved_only_on_request(
    site: BrowserTab, agent: AgentProcess
) -> None:
    page, start = site.page, prepare(site, "Move")
    put(agent, "job/old/007", b"newer", "?flags=5")
    put(agent, "job/old/added", b"late")
    start.click()
    dialog = page.get_by_role("dialog")
    expect(dialog).to_contain_text("Moved 299 of 301 keys")
    changed = dialog.get_by_role("region", name="Changed meanwhile")
    expect(changed.locator("summary")).to_have_text(["job/old/007", "job/old/added (added)"])
    changed.get_by_text("job/old/007").click()
    expect(changed).to_contain_text("Flags: 0 becomes 5")
    expect(changed).to_contain_text("added: + newer")
    assert violations(page) == []
    again, all_the_same = dialog.get_by_role("button", name=TRY_AGAIN), dialog.get_by_label("all the same")
    expect(again).to_be_disabled()
    put(agent, "job/old/007", b"newest")
    all_the_same.check()
    again.click()
    expect(changed.locator("summary")).to_have_text(["job/old/007"])
    assert names_in(agent, "old") == ["007"]
    all_the_same.check()
    again.click()
    expect(page.locator(".toast")).to_contain_text("Moved 301 keys")
    assert (agent.kv_get("job/new/007"), agent.kv_get("job/new/added")) == (b"newest", b"late")


def test_a_copy_leaves_out_and_names_the_keys_that_were_changed_or_deleted_meanwhile(
    site: BrowserTab, agent: AgentProcess
) -> None:
    page = site.open("dc1/kv/job/old/")
    for name in NAMES[:3]:
        page.get_by_label(f"Select {name}").check()
    page.get_by_role("button", name="Copy selected").click()
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("To the folder").fill("job/new/")
    call_api(agent, "DELETE", "/v1/kv/job/old/000")
    put(agent, "job/old/001", b"newer")
    dialog.get_by_role("button", name="Copy 3 keys").click()
    expect(page.get_by_text(re.compile(r"^Copied [1-3] "))).to_be_visible()
    assert names_in(agent, "new") == ["002"]
    expect(dialog.get_by_label("Somebody else has deleted the key")).to_have_text("job/old/000 → job/new/000")
    expect(dialog.get_by_role("region", name="Changed meanwhile")).to_have_text("job/old/001")


def test_a_move_of_a_long_value_that_fails_after_the_copy_can_be_finished(
    site: BrowserTab, agent: AgentProcess
) -> None:
    put(agent, "job/long/one", b"x" * 400_000)
    page = site.open("dc1/kv/job/long/one/edit")
    page.get_by_role("button", name="Rename").click()
    page.get_by_label("New name of the key").fill("job/long/two")
    at_transaction(page, 2, refuse_for_lack_of_a_leader)
    page.get_by_role("dialog").get_by_role("button", name="Move").click()
    expect(page.locator("h1")).to_have_text("two")
    assert names_in(agent, "long") == ["two"]


def start_import(site: BrowserTab) -> Any:
    page = site.open("dc1/kv")
    page.get_by_role("button", name="Import").click()
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("or its text").fill(json.dumps([{"key": f"job/new/{name}", "value": "MQ=="} for name in NAMES]))
    dialog.get_by_role("button", name="Check").click()
    dialog.get_by_role("button", name="Import 300 keys").click()
    return page.get_by_role("dialog", name="Import 300 keys")


def test_a_failed_import_can_be_tried_again(site: BrowserTab, agent: AgentProcess) -> None:
    site.page.route(TRANSACTIONS, refuse_for_lack_of_a_leader)
    again = start_import(site).get_by_role("button", name="Try 300 keys again")
    expect(again).to_be_enabled()
    site.page.unroute(TRANSACTIONS)
    again.click()
    expect(site.page.locator(".toast")).to_contain_text("Imported 300 keys")
    assert names_in(agent, "new") == NAMES


def test_a_stopped_import_ends_after_the_running_transaction(site: BrowserTab, agent: AgentProcess) -> None:
    with site.held_back(TRANSACTIONS):
        dialog = start_import(site)
        dialog.get_by_role("button", name="Stop").click()
    expect(dialog).to_contain_text("Imported 128 of 300 keys")
    expect(dialog.get_by_role("button", name="Try 172 keys again")).to_be_enabled()
    assert names_in(agent, "new") == NAMES[:128]


@pytest.fixture(scope="module")
def mortal(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Three servers. A test that kills one starts it again."""
    with whole_cluster(tmp_path_factory.mktemp("mortal"), 3, ["-ui"], failover=True) as cluster:
        yield cluster


@pytest.mark.parametrize("verb", ["Move", "Delete", "Undo"])
@pytest.mark.parametrize("served_by", ["a follower", "the leader"])
def test_work_is_finished_after_the_leader_was_killed_during_it(
    browser: Any, mortal: Cluster, verb: str, served_by: str
) -> None:
    leader, follower = mortal.leader(), mortal.followers()[0]
    call_api(leader, "DELETE", "/v1/kv/job/?recurse")
    fill(leader)

    def kill_the_leader(route: Any) -> None:
        route.continue_()
        leader.kill9()

    with BrowserTab(browser, (leader if served_by == "the leader" else follower).http_url, DESKTOP) as site:
        page, start = site.page, prepare(site, verb)
        expect(start).to_be_enabled()
        at_transaction(page, 2, kill_the_leader)
        start.click()
        again = page.get_by_role("dialog").get_by_role("button", name=TRY_AGAIN)
        success = page.locator(".toast", has_text="Restored 300" if verb == "Undo" else "300 keys")
        # A follower holds requests during the election, so the work may end without a report.
        try:
            expect(again if served_by == "the leader" else again.or_(success)).to_be_visible()
        finally:
            leader.start()
            mortal.wait_until_whole()
        if again.is_visible():
            report = page.get_by_role("dialog").get_by_role("status").inner_text()
            sure, _, *perhaps = map(int, re.findall(r"\d+", report))
            left = len(names_in(follower, "old"))
            assert (left if verb == "Undo" else len(NAMES) - left) in (sure, sure + sum(perhaps))
            again.click()
            expect_finished(page, follower, verb)
        assert names_in(follower, "old") == (NAMES if verb == "Undo" else [])
        assert names_in(follower, "new") == (NAMES if verb == "Move" else [])


def test_a_second_enter_does_not_stop_a_move_that_shows_its_progress(site: BrowserTab, agent: AgentProcess) -> None:
    page, start, held = site.page, prepare(site, "Move"), []
    at_transaction(page, 2, held.append)
    start.click()
    expect(page.get_by_role("progressbar")).to_be_visible()
    expect(page.locator("dialog :focus")).to_have_count(1)
    wait_for("the second transaction is held", lambda: page.title() and held)  # Only a call lets routes be handled.
    page.keyboard.press("Enter")
    held[0].continue_()
    expect_finished(page, agent, "Move")
