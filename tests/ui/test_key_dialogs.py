"""The dialogs and buttons of the key pages act on what they showed."""

import json
import re
from collections.abc import Iterator
from typing import Any

import pytest

from tests.kit.processes import AgentProcess, Cluster, call_api
from tests.ui.key_changes import fill, prepare, stored
from tests.ui.seeding import put
from tests.ui.site_under_test import BrowserTab

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = pytest.mark.slow


@pytest.fixture
def agent(seeded: Cluster) -> Iterator[AgentProcess]:
    yield seeded.agents[0]
    call_api(seeded.agents[0], "DELETE", "/v1/erase/back/?recurse")


@pytest.mark.parametrize("is_row_clicked", [False, True])
def test_restoring_an_old_value_shows_a_write_that_came_after_the_question(
    site: BrowserTab, agent: AgentProcess, is_row_clicked: bool
) -> None:
    for value in (b"first", b"second"):
        put(agent, "back/key", value)
    page = site.open("dc1/kv/back/key/edit?view=history")
    rows = page.locator("[data-row]")
    if is_row_clicked:
        rows.first.click()
    expect(page.get_by_label("Before the change")).to_contain_text("first")
    page.get_by_role("button", name="Restore this value").first.click()
    put(agent, "back/key", b"colleague")
    expect(rows).to_have_count(3)
    page.get_by_role("button", name="Restore", exact=True).click()
    changed = page.get_by_role("region", name="Changed meanwhile")
    changed.get_by_text("back/key").click()
    expect(changed).to_contain_text("+ colleague")
    assert agent.kv_get("back/key") == b"colleague"
    page.get_by_label("all the same").check()
    page.get_by_role("button", name="Try again").click()
    expect(page.locator(".toast")).to_contain_text("Restored back/key")
    assert agent.kv_get("back/key") == b"first"


def test_selected_rows_that_a_filter_hides_are_not_deleted(site: BrowserTab, agent: AgentProcess) -> None:
    fill(agent, 15)
    page = site.open("dc1/kv/back/old/")
    page.get_by_label("Select all").check()
    page.get_by_role("searchbox", name="Filter this folder").fill("0007")
    expect(page.locator("[data-row]")).to_have_count(1)
    page.get_by_role("button", name="Delete selected").click()
    expect(page.get_by_role("dialog")).to_contain_text("This deletes the key back/old/0007")


@pytest.mark.parametrize("selected", [["one/"], ["one/", "two/"]])
def test_a_selected_folder_keeps_its_name_in_the_folder_that_it_moves_to(
    site: BrowserTab, agent: AgentProcess, selected: list[str]
) -> None:
    for folder in selected:
        put(agent, f"back/{folder}k", b"")
    page = site.open("dc1/kv/back/")
    page.get_by_label("Select all").check()
    page.get_by_role("button", name="Move selected").click()
    page.get_by_label("To the folder").fill("back/arch/")
    page.keyboard.press("Enter")
    expect(page.locator(".toast")).to_contain_text("Moved")
    assert sorted(stored(agent)) == [f"arch/{folder}k" for folder in selected]


def test_cancel_drops_a_restoration_that_still_reads_the_history(site: BrowserTab, agent: AgentProcess) -> None:
    fill(agent, 2)
    call_api(agent, "DELETE", "/v1/kv/back/?recurse")
    page = site.open("dc1/kv/back/old/")
    page.get_by_role("button", name="Restore several").click()
    values = re.compile(r"/v1/history/(?!.*facts)")
    with page.expect_event("requestfinished", lambda each: values.search(each.url)), site.held_back("**/v1/history/**"):
        page.get_by_role("button", name="Restore 2 keys").click()
        page.get_by_role("button", name="Cancel").click()
    page.get_by_role("button", name="Restore", exact=True).first.click()
    expect(page.locator(".toast")).to_contain_text(["Restored back/old/"])
    assert len(stored(agent)) == len(site.writes) == 1


def test_a_history_is_not_forgotten_if_it_got_another_value_while_the_dialog_was_open(
    site: BrowserTab, agent: AgentProcess
) -> None:
    def write_and_delete(value: bytes) -> None:
        put(agent, "back/key", value)
        call_api(agent, "DELETE", "/v1/kv/back/key")

    write_and_delete(b"first")
    site.page.route(re.compile(r"/v1/kv/back/key\?.*index="), lambda route: None)  # The page learns of no later write.
    page = site.open("dc1/kv/back/key/edit")
    page.get_by_role("button", name="Forget its history").click()
    write_and_delete(b"second")
    page.get_by_role("button", name="Forget", exact=True).click()
    expect(page.get_by_role("dialog")).to_contain_text("back/key was written again")
    assert site.writes == []


@pytest.mark.parametrize(
    ("entry", "problem"),
    [
        (r'"key": "back/a\n"', "invisible character U+000A"),
        ('"key": "back/a", "flags": -1', "Flags are a whole number"),
        ('"key": "back/a", "flags": 1.5', "Flags are a whole number"),
        ('"key": "back/a", "flags": 18446744073709551616', "Flags are a whole number"),
    ],
)
def test_the_check_of_an_import_refuses_names_and_flags_that_the_forms_refuse(
    site: BrowserTab, entry: str, problem: str
) -> None:
    page = site.open("dc1/kv")
    page.get_by_role("button", name="Import").click()
    page.get_by_label("or its text").fill(f"[{{{entry}}}]")
    page.get_by_role("button", name="Check").click()
    expect(page.get_by_role("dialog").get_by_role("alert")).to_contain_text(problem)


def test_an_import_keeps_large_flags_exact_whatever_the_spacing(site: BrowserTab, agent: AgentProcess) -> None:
    page = site.open("dc1/kv")
    page.get_by_role("button", name="Import").click()
    page.get_by_label("or its text").fill('[{"key": "back/a", "flags" : 3304740253564472344}]')
    page.get_by_role("button", name="Check").click()
    page.get_by_role("button", name="Import 1 key").click()
    expect(page.locator(".toast")).to_contain_text("Imported 1 key")
    assert stored(agent) == {"a": (b"", 3304740253564472344)}


@pytest.mark.parametrize(("changed", "is_rough"), [({3, 2490}, False), (set(range(2500)) - {1000}, True)])
def test_a_comparison_of_long_values_marks_only_changed_lines_or_says_that_it_is_rough(
    site: BrowserTab, agent: AgentProcess, changed: set[int], is_rough: bool
) -> None:
    for marked in (set[int](), changed):
        put(agent, "back/key", "\n".join(f"{at}{'!' * (at in marked)}" for at in range(2500)).encode())
    page = site.open("dc1/kv/back/key/edit?view=history")
    expect(page.get_by_label("After the change")).to_contain_text("2490!")
    expect(page.get_by_text("Too many lines differ")).to_have_count(2 * is_rough)
    marked_text = "".join(page.get_by_label("After the change").locator(".diff-new").all_inner_texts())
    assert marked_text.count("+ ") == (2500 if is_rough else 2)


@pytest.mark.parametrize("is_new", [False, True], ids=["Save", "Create"])
def test_cancel_is_disabled_while_a_value_is_written(site: BrowserTab, agent: AgentProcess, is_new: bool) -> None:
    put(agent, "back/key", b"before")
    page = site.open("dc1/kv/back/create?name=new" if is_new else "dc1/kv/back/key/edit")
    if not is_new:
        page.get_by_role("button", name="Edit", exact=True).click()
    page.get_by_role("textbox", name="Value").fill("typed")
    with site.held_back("**/v1/kv/back/*?*cas=*"):
        page.get_by_role("button", name="Create the key" if is_new else "Save", exact=True).click()
        expect(page.get_by_role("button", name="Cancel")).to_be_disabled()
    expect(page.locator(".toast")).to_contain_text("Created" if is_new else "Saved")


def test_cancelling_a_deletion_keeps_the_selection_and_its_buttons_are_in_sight(site, agent):
    fill(agent, 25)
    put(agent, "back/old/large", b"x" * 70_000)
    site.page.set_viewport_size({"width": 1280, "height": 600})
    page = site.open("dc1/kv/back/old/")
    page.get_by_label("Select all").check()
    page.get_by_role("button", name="Delete selected").click()
    expect(page.get_by_text("Only Undo can bring back")).to_be_attached()
    page.get_by_role("dialog").evaluate("dialog => dialog.scrollTo(0, 0)")
    expect(page.get_by_role("button", name="Cancel")).to_be_in_viewport(ratio=1)
    page.get_by_role("button", name="Cancel").click()
    expect(page.get_by_label("26 selected")).to_be_checked()


def test_the_undo_of_a_copy_says_that_it_took_back_the_copy(site, agent):
    fill(agent, 3)
    page = site.open("dc1/kv/back/old/")
    prepare(page, "Copy", 3).click()
    page.get_by_role("button", name="Undo").click()
    expect(page.locator(".toast")).to_contain_text("Took back the copy of 3 keys")


def test_a_short_export_whose_answers_are_late_can_be_cancelled(site, agent):
    fill(agent, 3)
    page = site.open("dc1/kv/back/old/")
    with site.held_back("**/v1/kv/back/old/?*recurse*"):
        page.get_by_role("button", name="Export").click()
        page.get_by_role("dialog", name="Export").get_by_role("button", name="Cancel").click()
        expect(page.get_by_role("dialog")).to_have_count(0)


def begin_import(site: BrowserTab, *keys: str) -> Any:
    site.open("dc1/kv/back/").get_by_role("button", name="Import").click()
    dialog = site.page.get_by_role("dialog")
    dialog.get_by_label("or its text").fill(json.dumps([{"key": key, "value": "MSE="} for key in keys]))
    return dialog


def test_an_import_can_put_the_open_folder_in_place_of_the_files(site, agent):
    dialog = begin_import(site, "staging/a", "staging/deep/b")
    dialog.get_by_label("Put the keys below back/").check()
    dialog.get_by_label("In place of the file's folder staging/").check()
    expect(dialog.get_by_label("New keys")).to_contain_text("new: back/a")
    dialog.get_by_role("button", name="Import 2 keys").click()
    expect(site.page.get_by_text("Imported 2 keys")).to_be_visible()
    assert set(stored(agent)) == {"a", "deep/b"}


def test_an_import_stops_if_a_key_that_had_the_files_value_has_changed(site, agent):
    put(agent, "back/same", b"1!")
    dialog = begin_import(site, "back/same", "back/new")
    dialog.get_by_role("button", name="Check").click()
    expect(dialog).to_contain_text("1 new, 0 changed, 1 the same")
    put(agent, "back/same", b"theirs")
    dialog.get_by_role("button", name="Import 1 key").click()
    expect(dialog).to_contain_text("1 new, 1 changed, 0 the same")
    assert site.writes == []
