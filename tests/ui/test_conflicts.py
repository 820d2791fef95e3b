"""Saving a key that somebody else has changed or deleted while it was edited."""

import base64
import re
from collections.abc import Iterator
from typing import Any

import pytest

from tests.kit.processes import AgentProcess, Cluster, call_api
from tests.ui.accessibility import violations
from tests.ui.seeding import put
from tests.ui.site_under_test import BrowserTab

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = pytest.mark.slow

KEY = "clash/key"
SAVES = re.compile(r"/v1/kv/clash/key\?cas=")
UPDATES = re.compile(r"/v1/kv/clash/key\?.*index=")
LINES = "".join(f"line {number}\n" for number in range(300))


@pytest.fixture
def agent(seeded: Cluster) -> Iterator[AgentProcess]:
    yield seeded.agents[0]
    call_api(seeded.agents[0], "DELETE", f"/v1/erase/{KEY}")


def edit(site: BrowserTab, agent: AgentProcess, opened: bytes, mine: str) -> Any:
    put(agent, KEY, opened)
    page = site.open(f"dc1/kv/{KEY}/edit")
    page.get_by_role("button", name="Edit", exact=True).click()
    page.get_by_role("textbox", name=f"Value of {KEY}").fill(mine)
    return page


def conflict_with(page: Any, agent: AgentProcess, theirs: bytes, query: str = "") -> Any:
    put(agent, KEY, theirs, query)
    page.get_by_role("button", name="Save", exact=True).click()
    conflict = page.get_by_role("region", name="Conflict")
    expect(conflict).to_be_visible()
    return conflict


def expect_first_difference_in_sight(pane: Any) -> None:
    offset = """pane => pane.querySelector('.diff-gone, .diff-new').getBoundingClientRect().top
        - pane.getBoundingClientRect().top"""
    expect(pane).to_contain_text("line 299")
    assert 0 <= pane.evaluate(offset) < pane.evaluate("pane => pane.clientHeight")


def test_a_conflict_shows_changed_flags(site: BrowserTab, agent: AgentProcess) -> None:
    conflict = conflict_with(edit(site, agent, b"same", "mine"), agent, b"same", "?flags=42")
    expect(conflict).to_contain_text("Flags: 0 becomes 42")
    expect(conflict).to_contain_text("Saving yours sets the flags back to 0")
    assert violations(site.page) == []


def test_a_conflict_shows_a_change_at_the_end_of_a_long_binary_value(site: BrowserTab, agent: AgentProcess) -> None:
    opened = bytes(40_000)
    page = edit(site, agent, opened, base64.b64encode(b"\1" + opened[1:]).decode())
    conflict = conflict_with(page, agent, opened[:-6] + b"theirs")
    expect(conflict.get_by_label("Theirs").locator(".diff-new")).to_contain_text("theirs")


def test_a_conflict_opens_at_the_first_difference(site: BrowserTab, agent: AgentProcess) -> None:
    page = edit(site, agent, LINES.encode(), LINES.replace("line 120", "mine"))
    conflict = conflict_with(page, agent, LINES.replace("line 200", "theirs").replace("line 280", "also").encode())
    for side in ("Theirs", "Yours"):
        expect_first_difference_in_sight(conflict.get_by_label(side))
    expect(conflict).to_contain_text("differences in 2 places")


def test_both_sides_of_a_change_in_the_history_open_at_an_inserted_line(site: BrowserTab, agent: AgentProcess) -> None:
    put(agent, KEY, LINES.encode())
    put(agent, KEY, LINES.replace("line 200\n", "line 200\ninserted\n").encode())
    page = site.open(f"dc1/kv/{KEY}/edit?view=history")
    for side in ("After", "Before"):
        expect_first_difference_in_sight(page.get_by_label(f"{side} the change"))


def test_a_conflict_says_when_a_third_write_has_overtaken_it(site: BrowserTab, agent: AgentProcess) -> None:
    conflict = conflict_with(edit(site, agent, b"first", "mine"), agent, b"second")
    put(agent, KEY, b"third")
    expect(conflict).not_to_contain_text("Theirs is stored now")
    conflict.get_by_role("button", name="Compare again").click()
    expect(conflict.get_by_label("Theirs")).to_contain_text("third")
    expect(conflict).to_contain_text("Theirs is stored now")


def click_twice(page: Any, button: Any, between: Any) -> None:
    """A double click that is so slow that the locator ``between`` appears before its second click."""
    button.click()
    expect(between).to_be_visible()
    button.hover()
    page.mouse.down(click_count=2)
    page.mouse.up(click_count=2)


def test_a_double_click_on_save_mine_does_not_overwrite_a_third_write(site: BrowserTab, agent: AgentProcess) -> None:
    site.page.route(UPDATES, lambda route: None)  # The page learns of no later write by itself.
    conflict = conflict_with(edit(site, agent, b"first", "mine"), agent, b"second")
    put(agent, KEY, b"third")
    click_twice(site.page, conflict.get_by_role("button", name="Save mine"), conflict.get_by_text("third"))
    conflict.get_by_role("button", name="Take theirs").click()
    site.page.get_by_role("dialog").get_by_role("button", name="Discard").click()
    assert len(site.writes) == 2 and agent.kv_get(KEY) == b"third"


def test_a_double_click_on_restore_writes_once(site: BrowserTab, agent: AgentProcess) -> None:
    put(agent, KEY, b"first")
    put(agent, KEY, b"second")
    page = site.open(f"dc1/kv/{KEY}/edit?view=history")
    page.get_by_role("button", name="Restore this value").click()
    page.get_by_role("button", name="Restore", exact=True).dblclick()
    expect(page.locator(".toast")).to_contain_text([f"Restored {KEY}"])
    assert len(site.writes) == 1 and agent.kv_get(KEY) == b"first"


def test_save_mine_shows_its_failure(site: BrowserTab, agent: AgentProcess) -> None:
    conflict = conflict_with(edit(site, agent, b"first", "mine"), agent, b"second")
    site.page.route(SAVES, lambda route: route.fulfill(status=500, body="the disk is full"), times=1)
    conflict.get_by_role("button", name="Save mine").click()
    expect(conflict).to_contain_text("the disk is full")


def test_save_mine_asks_before_it_stores_invalid_json(site: BrowserTab, agent: AgentProcess) -> None:
    page = edit(site, agent, b'{"a": 1}', '{"a": ')
    put(agent, KEY, b'{"a": 2}')
    page.get_by_role("button", name="Compare").click()
    page.get_by_role("button", name="Save mine").click()
    expect(page.get_by_text("Save it all the same?")).to_be_visible()
    assert site.writes == []
    page.get_by_role("button", name="Save mine").click()
    expect(page.get_by_text(f"Saved {KEY}")).to_be_visible()
    assert agent.kv_get(KEY) == b'{"a": '


def test_saving_again_after_a_lost_response_is_no_conflict(site: BrowserTab, agent: AgentProcess) -> None:
    def apply_and_cut(route: Any) -> None:
        route.fetch()
        route.abort()

    page = edit(site, agent, b"first", "mine")
    page.route(SAVES, apply_and_cut, times=1)
    page.get_by_role("button", name="Save", exact=True).click()
    expect(page.get_by_text("The change may have been made")).to_be_visible()
    page.get_by_role("button", name="Save", exact=True).click()
    expect(page.get_by_text(f"Saved {KEY}")).to_be_visible()


def test_a_draft_is_offered_after_somebody_has_deleted_its_key(site: BrowserTab, agent: AgentProcess) -> None:
    page = edit(site, agent, b"first", "mine")
    call_api(agent, "DELETE", f"/v1/kv/{KEY}")
    page.on("dialog", lambda dialog: dialog.accept())  # the browser's own question before leaving
    page.reload()
    page.get_by_role("button", name="Go on editing").click()
    expect(page.get_by_text("deleted elsewhere while you were editing")).to_be_visible()
    page.get_by_role("button", name="Save", exact=True).click()
    page.get_by_role("button", name="Save mine").click()
    expect(page.get_by_text(f"Saved {KEY}")).to_be_visible()
    assert agent.kv_get(KEY) == b"mine"
