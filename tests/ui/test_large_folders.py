"""Folders of more than a page. Most tests make pages short, by changing ``page-size`` in the browser's requests."""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.kit.processes import AgentProcess, Cluster, call_api
from tests.support.browser_settings import PHONE
from tests.ui.accessibility import violations
from tests.ui.seeding import put, put_many
from tests.ui.site_under_test import BrowserTab

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = pytest.mark.slow

LISTS = re.compile(r"/v1/kv/.*[?&](keys|recurse)=")
KEYS = 104_000
"""More than the page changes at once."""
MIXED = ["a", "b+&%é", "c/1", "c/2", "c/3", "c/4", "d10", "d9", "\uffee", "😀"]
"""In the servers' order, which for the last two is not JavaScript's."""


def fill(agent: AgentProcess, keys: list[str]) -> None:
    put_many(agent, [{"Verb": "set", "Key": key, "Value": ""} for key in keys])


@pytest.fixture(scope="module")
def agent(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AgentProcess]:
    with Cluster(tmp_path_factory.mktemp("large"), size=1, extra=["-ui"]) as cluster:
        cluster.start()
        fill(cluster.agents[0], [f"huge/{number:06}" for number in range(KEYS)] + ["huge", "huge/z//odd"])
        yield cluster.agents[0]
    cluster.assert_no_tracebacks()


def rewrite_page_size(page: Any, replacement: str) -> None:
    page.route(LISTS, lambda route: route.continue_(url=re.sub(r"page-size=\d\d+", replacement, route.request.url)))


def press(page: Any, name: str) -> None:
    page.get_by_role("button", name=name, exact=True).first.click()


def expect_rows(page: Any, *names: str) -> None:
    expect(page.locator("[data-row] .ellipsis")).to_have_text(list(names))


def go_to(page: Any, name: str) -> None:
    page.get_by_label("Go to a name").fill(name)
    page.keyboard.press("Enter")


def exported(page: Any, button: str) -> list[str]:
    with page.expect_download() as download:
        press(page, button)
    return [each["key"] for each in json.loads(Path(download.value.path()).read_text())]


def test_every_kv_list_request_of_the_ui_is_paginated(tab: BrowserTab, agent: AgentProcess) -> None:
    put(agent, "prod/docker/nodes/10.0.0.1:2376", b"10.0.0.1:2376")
    page, lists, searches = tab.page, list[str](), list[str]()
    page.on("request", lambda request: lists.append(request.url) if LISTS.search(request.url) else None)
    page.on("request", lambda request: searches.append(request.url) if "latest=" in request.url else None)
    tab.open("dc1/kv")
    expect(page.get_by_role("row", name="Select huge huge")).to_contain_text("by 127.")
    assert searches == [], "the history of the large folder is not searched for the keys beside it"
    tab.open("dc1/overview")
    expect(page.get_by_role("heading", name="Docker", exact=True)).to_be_visible()  # found behind the large folder
    tab.open("dc1/kv?key=huge/z//odd")
    expect(page.get_by_role("button", name="Rename")).to_be_visible()
    tab.open("dc1/kv?folder=huge/z//")
    expect_rows(page, "odd")
    tab.open("dc1/kv/huge/none/")
    expect(page.get_by_text("The nearest folder that exists: huge/")).to_be_visible()
    tab.open("dc1/kv/huge")
    expect(page.get_by_text("2 000 entries on this page")).to_be_visible()
    press(page, "Tree")
    expect(page.get_by_role("navigation", name="Folders as a tree")).to_contain_text("huge")
    press(page, "Import")
    text = json.dumps([{"key": key, "value": ""} for key in ("a", "huge/000000", "huge/100000", "z")])
    page.get_by_label("or its text").fill(text)
    press(page, "Check")
    expect(page.get_by_role("dialog")).to_contain_text("2 new, 0 changed, 2 the same")
    assert sum("/kv/?" in each and "recurse=" in each for each in lists) <= 4, "the keys between are skipped"
    assert [each for each in lists if "page-size=" not in each] == []


def test_large_folder_says_that_count_selection_and_filter_cover_only_the_current_page(tab: BrowserTab) -> None:
    page = tab.open("dc1/kv/huge/")
    expect(page.locator("h1")).to_contain_text("2 000 entries on this page")
    page.evaluate("window.scrollTo(0, 40 * 1777)")
    expect(page.get_by_role("link", name="001777")).to_be_in_viewport()
    assert page.locator("[data-row]").count() < 100, "it draws rows that nobody sees"
    page.get_by_label("Select all on this page").check()
    expect(page.get_by_text("2 000 selected on this page")).to_be_visible()
    page.get_by_role("searchbox", name="Filter this page").fill("077777")
    expect(page.get_by_text("No entries on this page match")).to_be_visible()
    go_to(page, "077777")
    expect(page.locator("[data-row]").first).to_have_text("077777")
    expect(page.get_by_label("Select all on this page")).not_to_be_checked()


def test_search_stops_after_10000_keys_and_can_be_continued_to_all_keys(tab: BrowserTab) -> None:
    page = tab.open("dc1/kv/huge/?below=1&q=77777")
    expect(page.get_by_text("Only the first 10 000 keys were searched")).to_be_visible()
    expect(page.get_by_text("None of these keys matches")).to_be_visible()
    with tab.held_back("**/v1/kv/huge/?*after=huge/019999*"):
        press(page, "Search all keys")
        expect(page.get_by_text("20 000 keys were searched so far")).to_be_visible()
        press(page, "Stop")
    press(page, "Search all keys")
    expect(page.get_by_text("Only the first")).to_have_count(0)
    expect_rows(page, "077777")
    page.get_by_role("searchbox", name="Search all keys").fill("103999")
    expect_rows(page, "103999")


def test_deleting_over_100000_keys_is_refused_and_an_export_can_be_cancelled(tab: BrowserTab) -> None:
    page = tab.open("dc1/kv/huge/")
    dialog, downloads = page.get_by_role("dialog"), list[Any]()
    page.on("download", lambda download: downloads.append(download))
    with tab.held_back("**/v1/kv/huge/?*recurse*after=*"):
        press(page, "Export")
        expect(dialog).to_contain_text("2 000 keys so far")
        press(page, "Cancel")
    press(page, "Delete")
    expect(dialog).to_contain_text("cannot change more than 100 000 keys at once")
    expect(dialog).to_contain_text("pyconsul kv delete -recurse 'huge/'")
    expect(dialog.get_by_role("button", name="Delete")).to_be_disabled()
    assert (tab.writes, downloads) == ([], [])


@pytest.mark.parametrize("folder", ["mixed/", "mixed//odd/"])
def test_paginated_folder_can_be_browsed_and_export_and_delete_cover_all_pages(
    tab: BrowserTab, agent: AgentProcess, folder: str
) -> None:
    keys = [folder + name for name in MIXED]
    fill(agent, [*keys, "mixed//p", "mixed0"] if "//" in folder else keys)
    rewrite_page_size(tab.page, "page-size=2")
    page = tab.open(f"dc1/kv?folder={folder}")
    expect_rows(page, "a", "b+&%é")
    page.keyboard.press("n")
    expect(page.locator("[data-row]").first).to_contain_text("c/")
    press(page, "Previous page")
    expect_rows(page, "a", "b+&%é")
    go_to(page, "d")
    expect_rows(page, "d10", "d9")
    put(agent, f"{folder}d0", b"")
    expect_rows(page, "d0", "d10")
    page.reload()
    expect_rows(page, "d0", "d10")
    go_to(page, "😁")
    expect(page.get_by_text("There are no entries on this page")).to_be_visible()
    assert exported(page, "Export") == sorted([*keys, f"{folder}d0"])
    press(page, "First page")
    expect_rows(page, "a", "b+&%é")
    page.set_viewport_size(PHONE)
    assert page.evaluate("document.documentElement.scrollWidth") <= PHONE["width"]
    assert violations(page) == []
    press(page, "Delete")
    press(page, "Delete 11 keys")
    expect(page.get_by_text("Deleted 11 keys")).to_be_visible()
    assert [key for key in call_api(agent, "GET", "/v1/kv/?keys&after=m&page-size=99") if key.startswith(folder)] == []


@pytest.mark.parametrize("replacement", ["page-size=2", "ignored=1"], ids=["pages", "a server without pages"])
def test_export_of_many_selected_keys_excludes_unselected_subfolders(
    tab: BrowserTab, agent: AgentProcess, replacement: str
) -> None:
    chosen = [f"chosen/{name}" for name in [*MIXED, *map(str, range(16))] if "/" not in name]
    fill(agent, [*chosen, *(f"chosen/c/{number}" for number in range(50))])
    page = tab.open("dc1/kv/chosen/?kind=key")
    page.get_by_label("Select all").check()
    rewrite_page_size(page, replacement)
    assert exported(page, "Export selected") == sorted(chosen)
