"""The past of keys in the page: who changed them when, both values of a change, and ways back."""

from __future__ import annotations

from typing import Any

import pytest

from pyconsul.testing.processes import Cluster
from tests.ui.accessibility import violations
from tests.ui.seeding import call, get, put, put_many
from tests.ui.site_under_test import Site

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = pytest.mark.slow


def test_a_key_tells_its_past_and_gets_an_old_value_back(site: Site, seeded: Cluster) -> None:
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
    expect(page.get_by_text("Restored past/key")).to_be_visible()
    expect(changes).to_have_count(4)
    assert get(agent, "past/key")["Value"] == b'{"a":1,"b":3}'  # type: ignore[index]
    page.get_by_role("button", name="Undo").click()
    expect(page.get_by_text("past/key is as it was")).to_be_visible()
    assert get(agent, "past/key")["Value"] == b"four\n"  # type: ignore[index]
    call(agent, "DELETE", "/v1/kv/past/key")
    page.get_by_role("link", name="Value", exact=True).click()
    page.get_by_role("button", name="Restore it").click()
    expect(page.get_by_label("Value as text")).to_have_text("four\n")
    call(agent, "DELETE", "/v1/kv/past/key")


def test_deleted_keys_of_a_folder_come_back(site: Site, seeded: Cluster) -> None:
    agent = seeded.agents[0]
    for key in ("kept", "gone", "deep/gone"):
        put(agent, f"lost/{key}", key.encode(), "?flags=7")
    for key in ("gone", "deep/gone"):
        call(agent, "DELETE", f"/v1/kv/lost/{key}")
    page = site.open("dc1/kv/lost/")
    page.get_by_role("button", name="Deleted keys").click()
    rows = page.get_by_role("table", name="Deleted keys").locator("[data-row]")
    expect(rows).to_have_text(["deep/gone", "gone"])
    assert violations(page) == []
    page.get_by_role("button", name="Restore", exact=True).last.click()
    expect(rows).to_have_text(["deep/gone"])
    entry = get(agent, "lost/gone")
    assert entry is not None and (entry["Value"], entry["Flags"]) == (b"gone", 7)
    call(agent, "DELETE", "/v1/kv/lost/?recurse")
    site.open("dc1/kv/lost/")
    expect(rows).to_have_count(3)  # a folder that is gone as a whole says so by itself
    page.get_by_role("button", name="Restore all").click()
    expect(page.get_by_text("Restored 3 keys")).to_be_visible()
    assert sorted(call(agent, "GET", "/v1/kv/lost/?keys")) == ["lost/deep/gone", "lost/gone", "lost/kept"]
    call(agent, "DELETE", "/v1/kv/lost/?recurse")


def test_more_deleted_keys_than_are_listed_come_back(site: Site, seeded: Cluster) -> None:
    agent = seeded.agents[0]
    put_many(agent, [{"Verb": "set", "Key": f"many-lost/{number:04}", "Value": "eA=="} for number in range(1003)])
    call(agent, "DELETE", "/v1/kv/many-lost/?recurse")
    page = site.open("dc1/kv/many-lost/?deleted=1")
    page.get_by_role("button", name="Restore these").click()
    expect(page.get_by_role("heading", name="3 deleted keys")).to_be_visible()
    page.get_by_role("button", name="Restore all").click()
    expect(page.get_by_text("Restored 3 keys")).to_be_visible()
    assert len(call(agent, "GET", "/v1/kv/many-lost/?keys")) == 1003
    call(agent, "DELETE", "/v1/kv/many-lost/?recurse")


def test_without_a_history_the_page_says_nothing_of_it(site: Site) -> None:
    page = site.page
    page.route("**/v1/history/**", lambda route: route.fulfill(status=404, body="there is no history of keys"))
    with page.expect_response("**/v1/history/**"):
        site.open("dc1/kv/app/")
    expect(page.get_by_role("link", name="motd")).to_be_visible()
    expect(page.get_by_text("Changed", exact=True)).to_have_count(0)
    site.open("dc1/kv/app/motd/edit?view=history")
    expect(page.get_by_label("Value as text")).to_be_visible()
    expect(page.get_by_role("link", name="History")).to_have_count(0)
