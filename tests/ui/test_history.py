"""The past of keys in the page: who changed them when, both values of a change, and ways back."""

import json
import re
from typing import Any
from urllib.parse import quote

import pytest

from pyconsul.model.lock_flags import LOCK_FLAGS, SEMAPHORE_FLAGS
from tests.kit.processes import AgentProcess, Cluster, call_api
from tests.ui.accessibility import violations
from tests.ui.seeding import get, put, put_many
from tests.ui.site_under_test import BrowserTab

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = pytest.mark.slow


def restore_all(page: Any) -> None:
    page.get_by_role("button", name="Restore several").click()
    page.get_by_label("All", exact=True).check()


def test_a_key_shows_its_history_and_reverts_to_an_old_value(site: BrowserTab, seeded: Cluster) -> None:
    agent = seeded.agents[0]
    for value in (b'{"a":1,"b":2}', b'{"a":1,"b":3}', b"four\n"):
        put(agent, "past/key", value)
    page = site.open("dc1/kv/past/")
    expect(page.get_by_role("row").filter(has_text="key")).to_contain_text("by 127.0.0.1")
    page.get_by_role("link", name="key", exact=True).click()
    page.get_by_role("link", name="History").click()
    changes = page.get_by_role("table", name="Changes of past/key").locator("[data-row]")
    expect(changes).to_have_count(3)
    expect(page.get_by_label("After the change")).to_contain_text("four")
    changes.nth(1).click()
    expect(page.get_by_label("Before the change")).to_contain_text('removed: − "b": 2')
    expect(page.get_by_label("After the change")).to_contain_text('added: + "b": 3')
    assert violations(page) == []
    page.get_by_role("button", name="Restore this value").last.click()
    page.get_by_role("button", name="Restore", exact=True).click()
    expect(page.get_by_text("Restored past/key")).to_be_visible()
    expect(changes).to_have_count(4)
    assert get(agent, "past/key")["Value"] == b'{"a":1,"b":3}'  # type: ignore[index]
    page.get_by_role("button", name="Undo").click()
    expect(page.get_by_text("past/key is as it was")).to_be_visible()
    assert get(agent, "past/key")["Value"] == b"four\n"  # type: ignore[index]
    call_api(agent, "DELETE", "/v1/kv/past/key")
    page.get_by_role("link", name="Value", exact=True).click()
    page.get_by_role("button", name="Restore it").click()
    expect(page.get_by_label("Value as text")).to_have_text("four\n")
    call_api(agent, "DELETE", "/v1/kv/past/key")


def test_deleted_keys_of_a_folder_can_be_restored_singly_or_all_at_once(site: BrowserTab, seeded: Cluster) -> None:
    agent = seeded.agents[0]
    for key in ("kept", "gone", "deep/gone"):
        put(agent, f"lost/{key}", key.encode(), "?flags=7")
    for key in ("gone", "deep/gone"):
        call_api(agent, "DELETE", f"/v1/kv/lost/{key}")
    page = site.open("dc1/kv/lost/")
    page.get_by_role("button", name="Deleted keys").click()
    rows = page.get_by_role("table", name="Deleted keys").locator("[data-row]")
    expect(rows).to_have_text(["deep/gone", "gone"])
    assert violations(page) == []
    page.get_by_role("button", name="Restore", exact=True).last.click()
    expect(rows).to_have_text(["deep/gone"])
    entry = get(agent, "lost/gone")
    assert entry is not None and (entry["Value"], entry["Flags"]) == (b"gone", 7)
    call_api(agent, "DELETE", "/v1/kv/lost/?recurse")
    site.open("dc1/kv/lost/")
    expect(rows).to_have_count(3)  # a folder that is gone as a whole says so by itself
    restore_all(page)
    expect(page.get_by_role("dialog")).to_contain_text("Keys that were moved or renamed are among them")
    expect(page.get_by_label("Keys to restore")).to_contain_text("lost/deep/gone")
    page.get_by_role("button", name="Restore 3 keys").click()
    expect(page.get_by_text("Restored 3 keys")).to_be_visible()
    assert sorted(call_api(agent, "GET", "/v1/kv/lost/?keys")) == ["lost/deep/gone", "lost/gone", "lost/kept"]
    call_api(agent, "DELETE", "/v1/kv/lost/?recurse")


def test_restoring_all_brings_back_the_last_value_of_a_busy_key_and_no_ended_lock(
    site: BrowserTab, seeded: Cluster
) -> None:
    agent = seeded.agents[0]
    for number in range(8):
        put(agent, "ended/busy", b"%d" % number)
        call_api(agent, "DELETE", "/v1/kv/ended/busy")
    session = call_api(agent, "PUT", "/v1/session/create", {"Behavior": "delete"})["ID"]
    put(agent, "ended/member", b"", f"?acquire={session}")
    call_api(agent, "PUT", f"/v1/session/destroy/{session}")
    for key, flags in (("lock", LOCK_FLAGS), ("semaphore", SEMAPHORE_FLAGS), ("plain", 0)):
        put(agent, f"ended/{key}", b"x", f"?flags={flags}")
    call_api(agent, "DELETE", "/v1/kv/ended/?recurse")
    page = site.open("dc1/kv/ended/?deleted=1")
    expect(page.get_by_role("table", name="Deleted keys").locator("[data-row]")).to_have_text(["plain", "busy"])
    restore_all(page)
    page.get_by_role("button", name="Restore 2 keys").click()
    expect(page.get_by_text("Restored 2 keys")).to_be_visible()
    assert call_api(agent, "GET", "/v1/kv/ended/?keys") == ["ended/busy", "ended/plain"]
    assert get(agent, "ended/busy")["Value"] == b"7"  # type: ignore[index]
    call_api(agent, "DELETE", "/v1/kv/ended/?recurse")


def test_a_change_that_joined_a_series_since_it_was_listed_opens_that_series(site: BrowserTab, seeded: Cluster) -> None:
    agent = seeded.agents[0]
    for number in range(12):
        put(agent, "series", b"value %d" % number)
    page = site.page

    def write_first(route: Any) -> None:
        for number in range(12, 15):
            put(agent, "series", b"value %d" % number)
        route.continue_()

    page.route(re.compile(r"/v1/history/series\?.*before="), write_first, times=1)
    page.route(re.compile(r"/v1/kv/series\?.*index="), lambda route: None)  # The page learns of no later write.
    site.open("dc1/kv/series/edit?view=history")
    expect(page.get_by_label("Before the change")).to_contain_text("value 8")
    expect(page.get_by_label("After the change")).to_contain_text("value 13")
    call_api(agent, "DELETE", "/v1/kv/series")


def test_over_1000_deleted_keys_can_be_restored_in_batches(site: BrowserTab, seeded: Cluster) -> None:
    agent = seeded.agents[0]
    put_many(agent, [{"Verb": "set", "Key": f"many-lost/{number:04}", "Value": "eA=="} for number in range(1003)])
    call_api(agent, "DELETE", "/v1/kv/many-lost/?recurse")
    page = site.open("dc1/kv/many-lost/")
    page.get_by_role("button", name="Restore several").click()
    page.get_by_role("button", name="Restore 1 000 keys").click()
    expect(page.get_by_role("heading", name="3 deleted keys")).to_be_visible()
    page.get_by_role("button", name="Restore several").click()
    page.get_by_role("button", name="Restore 3 keys").click()
    expect(page.get_by_text("Restored 3 keys")).to_be_visible()
    assert len(call_api(agent, "GET", "/v1/kv/many-lost/?keys")) == 1003
    call_api(agent, "DELETE", "/v1/kv/many-lost/?recurse")


def test_history_controls_are_hidden_when_the_server_keeps_no_history(site: BrowserTab) -> None:
    page = site.page
    page.route("**/v1/history/**", lambda route: route.fulfill(status=404, body="there is no history of keys"))
    with page.expect_response("**/v1/history/**"):
        site.open("dc1/kv/app/")
    expect(page.get_by_role("link", name="motd")).to_be_visible()
    expect(page.get_by_text("Changed", exact=True)).to_have_count(0)
    site.open("dc1/kv/app/motd/edit?view=history")
    expect(page.get_by_label("Value as text")).to_be_visible()
    expect(page.get_by_role("link", name="History")).to_have_count(0)


FORGET = "Also forget all former values"


def remembered(agent: AgentProcess, prefix: str) -> set[str]:
    return {change["Key"] for change in call_api(agent, "GET", f"/v1/history/{prefix}?recurse&consistent")["Changes"]}


def ask_to_forget(page: Any) -> Any:
    """Opens the confirmation of a deletion and ticks the choice; returns the button that carries it out."""
    page.get_by_role("button", name="Delete", exact=True).click()
    expect(page.get_by_role("dialog")).to_contain_text("stay readable")
    expect(page.get_by_label(FORGET)).not_to_be_checked()
    page.get_by_label(FORGET).check()
    return page.get_by_role("dialog").get_by_role("button", name="Delete and forget")


def test_delete_and_forget_erases_a_keys_history_and_offers_no_undo(site: BrowserTab, seeded: Cluster) -> None:
    agent = seeded.agents[0]
    for key in ("erased/key", "erased/key2"):
        put(agent, key, b"first secret")
    page = site.open("dc1/kv/erased/key/edit")
    page.get_by_role("button", name="Edit", exact=True).click()
    page.get_by_role("textbox", name="Value of erased/key").fill("second secret")
    page.get_by_role("button", name="Save and close").click()
    expect(page.get_by_role("button", name="Undo")).to_be_visible()
    confirm = ask_to_forget(page)
    assert violations(page) == []
    confirm.click()
    expect(page.get_by_text("Deleted and forgot erased/key")).to_be_visible()
    assert get(agent, "erased/key") is None
    assert remembered(agent, "erased/") == {"erased/key2"}
    expect(page.get_by_role("heading", name="erased", level=1)).to_be_visible()
    page.go_back()
    expect(page.get_by_text("This key does not exist")).to_be_visible()
    assert "secret" not in site.main_text()
    page.get_by_role("link", name="Overview").click()
    expect(page.locator(".feed")).to_contain_text("Saved erased/key")
    expect(page.get_by_role("button", name="Undo")).to_have_count(0)
    call_api(agent, "DELETE", "/v1/kv/erased/key2")


def test_delete_and_forget_is_refused_if_the_folder_changed_since_the_dialog_opened(
    site: BrowserTab, seeded: Cluster
) -> None:
    agent = seeded.agents[0]
    for key in ("wiped/earlier", "wiped/a//b", "wiped-not"):
        put(agent, key, b"secret")
    call_api(agent, "DELETE", "/v1/kv/wiped/earlier")
    page = site.open("dc1/kv/wiped/")
    confirm = ask_to_forget(page)
    put(agent, "wiped/new", b"unseen")
    confirm.click()
    expect(page.get_by_role("dialog")).to_contain_text("wiped/ was changed meanwhile")
    assert site.writes == []
    page.get_by_role("button", name="Close").last.click()
    ask_to_forget(page).click()
    expect(page.get_by_text("Deleted and forgot 2 keys")).to_be_visible()
    assert call_api(agent, "GET", "/v1/kv/wiped?keys") == ["wiped-not"]
    assert remembered(agent, "wiped") == {"wiped-not"}
    page.get_by_role("button", name="Deleted keys").click()
    expect(page.get_by_text("No deletion is remembered here")).to_be_visible()
    call_api(agent, "DELETE", "/v1/kv/wiped-not")


def test_delete_and_forget_keeps_the_key_if_its_history_cannot_be_erased(site: BrowserTab, seeded: Cluster) -> None:
    agent = seeded.agents[0]
    for key in ("stays/a//b", "stays/a/b"):
        put(agent, key, b"value")
    for address in (f"key={quote('stays/a//b', safe='')}", f"folder={quote('stays/a//', safe='')}"):
        page = site.open(f"dc1/kv?{address}")
        page.get_by_role("button", name="Delete", exact=True).click()
        expect(page.get_by_label(FORGET)).to_be_disabled()
        expect(page.get_by_role("dialog")).to_contain_text("a URL cannot contain that name")
    site.open("dc1/kv/stays/a/b/edit")
    confirm = ask_to_forget(page)
    page.route("**/v1/erase/**", lambda route: route.fulfill(status=404), times=1)
    confirm.click()
    expect(page.get_by_role("dialog")).to_contain_text("This agent cannot delete and forget in one step")
    put(agent, "stays/a/b", b"changed")
    page.get_by_role("button", name="Try again").click()
    expect(page.get_by_role("dialog")).to_contain_text("stays/a/b was changed meanwhile")
    assert (
        set(call_api(agent, "GET", "/v1/kv/stays/?keys")) == remembered(agent, "stays/") == {"stays/a//b", "stays/a/b"}
    )
    call_api(agent, "DELETE", "/v1/kv/stays/?recurse")


def test_deleting_a_key_with_a_non_utf8_name_is_reported_as_a_failure(site: BrowserTab, seeded: Cluster) -> None:
    agent = seeded.agents[0]
    call_api(agent, "PUT", "/v1/kv/not-utf8/%FF", b"value")
    page = site.open("dc1/kv/not-utf8/")
    page.get_by_role("button", name="Delete", exact=True).click()
    page.get_by_role("button", name="Delete 1 key").click()
    expect(page.get_by_text("The name is not valid UTF-8")).to_be_visible()
    expect(page.get_by_text("Deleted 0 of 1 key")).to_be_visible()
    call_api(agent, "DELETE", "/v1/kv/not-utf8/?recurse")


def test_event_is_not_fired_if_the_server_redirects_to_a_normalized_name(site: BrowserTab, seeded: Cluster) -> None:
    page = site.open("dc1/events")
    page.get_by_role("button", name="Fire").first.click()
    page.get_by_role("dialog").get_by_label("Name").fill("not//this")
    page.get_by_role("dialog").get_by_role("button", name="Fire").click()
    expect(page.get_by_role("dialog")).to_contain_text("Nothing was done")
    assert call_api(seeded.agents[0], "GET", "/v1/event/list?name=not/this") == []


def test_history_feature_stays_enabled_after_a_403_or_429_response(site: BrowserTab) -> None:
    page = site.page
    refusal = "Permission denied: anonymous token lacks permission 'key:write' on \"app/motd\""
    page.route("**/v1/history/app/motd?*", lambda route: route.fulfill(status=403, body=refusal))
    site.open("dc1/kv/app/motd/edit?view=history")
    expect(page.get_by_text("Seeing this history needs write permission")).to_be_visible()
    page.unroute("**/v1/history/app/motd?*")
    page.route("**/v1/history/app/?*", lambda route: route.fulfill(status=429), times=1)
    page.get_by_role("navigation", name="Folders").get_by_role("link", name="app").click()
    expect(page.get_by_role("row").filter(has_text="motd")).to_contain_text("by 127.0.0.1")


def test_server_warnings_about_unrecorded_history_are_shown_as_plain_text(site: BrowserTab) -> None:
    page = site.page
    warning = '"app/<b>": is not recorded'
    head = {"X-Pyconsul-Warnings": json.dumps([warning])}
    page.route("**/v1/history/**", lambda route: route.fulfill(body='{"Next":"","Changes":[]}', headers=head))
    for path in ("app/motd/edit?view=history", "app/?deleted=1"):
        site.open(f"dc1/kv/{path}")
        expect(page.get_by_text(warning)).to_be_visible()


def test_forget_history_erases_a_deleted_keys_history_unless_the_key_was_recreated(
    site: BrowserTab, seeded: Cluster
) -> None:
    agent = seeded.agents[0]
    put(agent, "leaked/password", b"secret")
    call_api(agent, "DELETE", "/v1/kv/leaked/password")
    page = site.open("dc1/kv/leaked/password/edit")
    page.get_by_role("button", name="Forget its history").click()
    assert violations(page) == []

    def create_first(route: Any) -> None:
        put(agent, "leaked/password", b"new")
        route.continue_()

    page.route("**/v1/erase/**", create_first, times=1)
    with page.expect_response("**/v1/erase/**"):
        page.get_by_role("button", name="Forget", exact=True).click()
    expect(page.get_by_label("Value as text")).to_have_text("new")
    assert len(call_api(agent, "GET", "/v1/history/leaked/password")["Changes"]) == 3
    call_api(agent, "DELETE", "/v1/kv/leaked/password")
    site.open("dc1/kv/leaked/password/edit?view=history")
    page.get_by_role("button", name="Forget its history").click()
    page.get_by_role("button", name="Forget", exact=True).click()
    expect(page.get_by_text("No change of this key is remembered")).to_be_visible()


def test_a_link_to_a_change_beyond_the_first_page_of_the_history_opens_that_change(
    site: BrowserTab, seeded: Cluster
) -> None:
    agent = seeded.agents[0]
    put(agent, "linked", b"oldest")
    index = call_api(agent, "GET", "/v1/kv/linked")[0]["ModifyIndex"]
    for value in (b"middle", b"newest"):
        put(agent, "linked", value)
    page = site.page
    page.route(
        re.compile(r"/v1/history/linked\?.*limit=50"),
        lambda route: route.continue_(url=route.request.url.replace("limit=50", "limit=2")),
    )
    site.open(f"dc1/kv/linked/edit?view=history&index={index}")
    expect(page.get_by_label("After the change")).to_contain_text("oldest")
    site.open("dc1/kv/linked/edit?view=history&index=1")
    expect(page.get_by_text("The servers have forgotten this change")).to_be_visible()
    call_api(agent, "DELETE", "/v1/kv/linked")


def test_restore_writes_the_last_value_of_a_key_that_was_saved_many_times(site: BrowserTab, seeded: Cluster) -> None:
    agent = seeded.agents[0]
    for number in range(10):
        put(agent, "often/key", b"%d" % number)
    call_api(agent, "DELETE", "/v1/kv/often/key")
    for value in (b"9", b"FINAL"):
        put(agent, "often/key", value)
    call_api(agent, "DELETE", "/v1/kv/often/key")
    page = site.open("dc1/kv/often/?deleted=1")
    page.get_by_role("button", name="Restore", exact=True).click()
    expect(page.get_by_text("Restored often/key")).to_be_visible()
    assert agent.kv_get("often/key") == b"FINAL"
    call_api(agent, "DELETE", "/v1/kv/often/key")


def test_restore_is_refused_if_the_key_was_written_and_deleted_again_since_it_was_listed(
    site: BrowserTab, seeded: Cluster
) -> None:
    agent = seeded.agents[0]
    put(agent, "twice/key", b"first")
    call_api(agent, "DELETE", "/v1/kv/twice/key")
    page = site.page
    page.route(re.compile(r"/v1/kv/twice/\?.*index="), lambda route: None)  # The page learns of no later write.
    site.open("dc1/kv/twice/?deleted=1")
    restore = page.get_by_role("button", name="Restore", exact=True)
    expect(restore).to_be_visible()
    put(agent, "twice/key", b"second")
    call_api(agent, "DELETE", "/v1/kv/twice/key")
    restore.click()
    expect(page.get_by_text(re.compile("^Restored "))).to_be_visible()
    assert get(agent, "twice/key") is None
    expect(page.get_by_role("dialog")).to_contain_text("The history of the key has changed")
