"""Names of keys that the user types, and the name of an export's file."""

from collections.abc import Iterator
from typing import Any

import pytest

from tests.kit.processes import AgentProcess, Cluster, call_api
from tests.ui.seeding import put
from tests.ui.site_under_test import BrowserTab

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = pytest.mark.slow


@pytest.fixture
def agent(seeded: Cluster) -> Iterator[AgentProcess]:
    agent = seeded.agents[0]
    put(agent, "named/key", b"value")
    yield agent
    call_api(agent, "DELETE", "/v1/kv/named/?recurse")


@pytest.mark.parametrize(
    ("folder", "name", "problem"),
    [
        ("", "/lead/key", "must not begin with a slash"),
        ("named/", "/inner", "two slashes in a row"),
        ("named/", "../up", "No part of a name may be"),
        ("named/", "a\u200bb", "invisible character U+200B"),
    ],
)
def test_a_new_key_cannot_get_a_name_that_the_command_line_could_not_read(
    site: BrowserTab, folder: str, name: str, problem: str
) -> None:
    page = site.open(f"dc1/kv/{folder}create")
    page.get_by_label("Name").fill(name)
    expect(page.get_by_text(problem)).to_be_visible()
    page.keyboard.press("Enter")
    page.keyboard.press("Control+s")
    expect(page.get_by_role("button", name="Create the key")).to_be_disabled()
    assert site.writes == []


@pytest.mark.usefixtures("agent")
def test_a_key_cannot_be_renamed_to_an_empty_name(site: BrowserTab) -> None:
    page = site.open("dc1/kv/named/key/edit")
    page.get_by_role("button", name="Rename").click()
    page.get_by_label("New name of the key").fill("")
    page.keyboard.press("Enter")
    expect(page.get_by_role("dialog").get_by_role("button", name="Move")).to_be_disabled()
    assert site.writes == []


def test_a_folder_cannot_be_moved_to_a_name_with_a_leading_slash(site: BrowserTab, agent: AgentProcess) -> None:
    page = site.open("dc1/kv/named/")
    page.get_by_role("button", name="Move", exact=True).click()
    page.get_by_label("To the folder").fill("/archive/named")
    expect(page.get_by_text("must not begin with a slash")).to_be_visible()
    page.keyboard.press("Enter")
    expect(page.get_by_role("button", name="Move 1 key")).to_be_disabled()
    assert site.writes == []


def test_one_key_that_is_moved_to_a_folder_keeps_its_name(site: BrowserTab, agent: AgentProcess) -> None:
    page = site.open("dc1/kv/named/")
    page.get_by_label("Select key").check()
    page.get_by_role("button", name="Move selected").click()
    page.get_by_label("New name of the key").fill("named/archive/")
    page.keyboard.press("Enter")
    expect(page.locator(".toast")).to_contain_text("Moved named/key")
    assert call_api(agent, "GET", "/v1/kv/named/?keys") == ["named/archive/key"]


def test_a_key_with_a_doubled_slash_can_be_renamed(site: BrowserTab, agent: AgentProcess) -> None:
    put(agent, "named//odd", b"odd")
    page = site.open("dc1/kv?key=named//odd")
    page.get_by_role("button", name="Rename").click()
    page.get_by_label("New name of the key").fill("named/plain")
    page.keyboard.press("Enter")
    expect(page.locator("h1")).to_have_text("plain")
    assert call_api(agent, "GET", "/v1/kv/named/?keys") == ["named/key", "named/plain"]


def test_an_export_is_named_after_its_folder_in_any_script(site: BrowserTab, agent: AgentProcess) -> None:
    put(agent, "named/настройки/key", b"")
    page = site.open("dc1/kv/named/настройки/")
    with page.expect_download() as download:
        page.get_by_role("button", name="Export", exact=True).click()
    assert download.value.suggested_filename == "named-настройки.json"
