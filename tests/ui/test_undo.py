"""Every change of keys can be undone, and Undo destroys nothing that somebody else has written."""

import re
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from pyconsul.model.lock_flags import SEMAPHORE_FLAGS
from tests.kit.processes import MANAGEMENT, AgentProcess, call_api, wait_for
from tests.ui.key_changes import CHANGES, fill, prepare, stored
from tests.ui.seeding import get, put, session
from tests.ui.site_under_test import BrowserTab
from tests.ui.with_acls import cluster_with_acls, open_as, token_with

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = pytest.mark.slow

TRANSACTIONS = "**/v1/txn"
READS = re.compile(r"/v1/kv/.*consistent")
FOLDER = "dc1/kv/back/old/"


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AgentProcess]:
    with cluster_with_acls(tmp_path_factory.mktemp("undo")) as cluster:
        cluster.start()
        yield cluster.agents[0]
    cluster.assert_no_tracebacks()


@pytest.fixture
def agent(server: AgentProcess) -> Iterator[AgentProcess]:
    yield server
    call_api(server, "DELETE", "/v1/erase/back/?recurse")


def press(page: Any, offer: str) -> None:
    page.locator(".toast").get_by_role("button", name=offer).last.click()


def expect_offer(page: Any, offer: str) -> None:
    expect(page.locator(".toast").get_by_role("button", name=offer).last).to_be_visible()
    expect(page.get_by_role("dialog")).to_have_count(0)


def close_report(page: Any) -> None:
    page.get_by_role("dialog", name=re.compile(r"\d keys?$")).get_by_role("button", name="Close").last.click()


def cut_off_at(page: Any, number: int) -> Callable[[], None]:
    """Applies a transaction, loses its answer, and fails all reads until the returned function is called."""
    sent: list[Any] = []

    def handle(route: Any) -> None:
        sent.append(route)
        if len(sent) == number:
            route.fetch()
            page.route(READS, lambda read: read.abort())
            route.abort()
        else:
            route.continue_()

    page.route(TRANSACTIONS, handle)
    return lambda: page.unroute(READS)


@pytest.mark.parametrize("change", CHANGES)
def test_a_change_of_thousands_of_keys_is_undone_and_redone(tab: BrowserTab, agent: AgentProcess, change: str) -> None:
    fill(agent, 2500)
    before, page = stored(agent), open_as(tab, MANAGEMENT, FOLDER)
    prepare(page, change, 2500).click()
    expect_offer(page, "Undo")
    after = stored(agent)
    assert after != before
    press(page, "Undo")
    expect_offer(page, "Redo")
    assert stored(agent) == before
    assert tab.path == FOLDER
    press(page, "Redo")
    expect_offer(page, "Undo")
    assert stored(agent) == after


@pytest.mark.parametrize(
    ("change", "key"),
    [
        ("Delete", "old/0001"),
        ("Move", "new/0001"),
        ("Copy", "new/0001"),
        ("Import", "old/0001"),
        ("Import", "new/0001"),
    ],
)
def test_undo_shows_a_later_write_and_leaves_it_alone(
    tab: BrowserTab, agent: AgentProcess, change: str, key: str
) -> None:
    fill(agent, 3)
    before, page = stored(agent), open_as(tab, MANAGEMENT, FOLDER)
    prepare(page, change, 3).click()
    expect_offer(page, "Undo")
    with tab.held_back(TRANSACTIONS):
        press(page, "Undo")
        expect(page.get_by_role("progressbar")).to_be_visible()
        put(agent, f"back/{key}", b"colleague")
    changed = page.get_by_role("region", name="Changed meanwhile")
    changed.get_by_text(f"back/{key}").click()
    expect(changed).to_contain_text("+ colleague")
    if change == "Move":
        del before["old/0001"]
    assert stored(agent) == {**before, key: (b"colleague", 0)}


def test_a_value_that_undo_has_overwritten_on_request_comes_back_with_redo(
    tab: BrowserTab, agent: AgentProcess
) -> None:
    fill(agent, 1)
    page = open_as(tab, MANAGEMENT, FOLDER)
    prepare(page, "Delete", 1).click()
    expect_offer(page, "Undo")
    put(agent, "back/old/0000", b"colleague")
    press(page, "Undo")
    close_report(page)
    press(page, "Try again")
    page.get_by_label("all the same").check()
    page.get_by_role("dialog").get_by_role("button", name="Try again").click()
    expect_offer(page, "Redo")
    assert stored(agent) == {"old/0000": (b"0000", 7)}
    press(page, "Redo")
    expect_offer(page, "Undo")
    assert stored(agent) == {"old/0000": (b"colleague", 0)}


def test_undo_of_a_move_overwrites_no_new_key_under_an_old_name(tab: BrowserTab, agent: AgentProcess) -> None:
    fill(agent, 2)
    page = open_as(tab, MANAGEMENT, FOLDER)
    prepare(page, "Move", 2).click()
    expect_offer(page, "Undo")
    put(agent, "back/old/0001", b"colleague")
    press(page, "Undo")
    expect(page.get_by_label("exists already")).to_have_text("back/new/0001 → back/old/0001")
    assert stored(agent) == {"old/0000": (b"0000", 7), "old/0001": (b"colleague", 0), "new/0001": (b"0001", 7)}


@pytest.mark.parametrize("change", CHANGES)
def test_a_change_that_was_cut_off_is_undone_with_its_unconfirmed_keys(
    tab: BrowserTab, agent: AgentProcess, change: str
) -> None:
    fill(agent, 200)
    before, page = stored(agent), open_as(tab, MANAGEMENT, FOLDER)
    start, mend = prepare(page, change, 200), cut_off_at(page, 2)
    start.click()
    expect(page.get_by_text(re.compile("and perhaps .* more"))).to_be_visible()
    mend()
    close_report(page)
    if change == "Import":
        page.get_by_role("button", name="Cancel").click()
    press(page, "Undo")
    expect_offer(page, "Redo")
    assert stored(agent) == before


@pytest.mark.parametrize("change", CHANGES)
def test_an_undo_that_was_cut_off_is_finished_after_its_report_was_closed(
    tab: BrowserTab, agent: AgentProcess, change: str
) -> None:
    fill(agent, 300)
    before, page = stored(agent), open_as(tab, MANAGEMENT, FOLDER)
    prepare(page, change, 300).click()
    expect_offer(page, "Undo")
    mend = cut_off_at(page, 2)
    press(page, "Undo")
    expect(page.get_by_text(re.compile("and perhaps .* more"))).to_be_visible()
    mend()
    close_report(page)
    assert stored(agent) != before
    press(page, "Try again")
    expect(page.locator(".toast.ok").get_by_role("button", name="Redo")).to_be_visible()
    assert stored(agent) == before


def test_a_stopped_move_says_that_it_is_stopping_and_its_first_part_can_be_undone(
    tab: BrowserTab, agent: AgentProcess
) -> None:
    fill(agent, 100)
    before, page = stored(agent), open_as(tab, MANAGEMENT, FOLDER)
    start = prepare(page, "Move", 100)
    with tab.held_back(TRANSACTIONS):
        with page.expect_request(TRANSACTIONS):
            start.click()
        page.get_by_role("button", name="Stop", exact=True).click()
        expect(page.get_by_text("stops after the request that has been sent")).to_be_visible()
    expect(page.get_by_text("Moved 42 of 100 keys")).to_be_visible()
    assert sum(key.startswith("new/") for key in stored(agent)) == 42
    close_report(page)
    press(page, "Undo")
    expect(page.get_by_text("Moved back 42 keys")).to_be_visible()
    assert stored(agent) == before


def test_undo_of_a_copy_keeps_equal_keys_that_were_there_before_even_if_an_answer_was_lost(
    tab: BrowserTab, agent: AgentProcess
) -> None:
    fill(agent, 3)
    fill(agent, 2, "back/new/")
    before, page = stored(agent), open_as(tab, MANAGEMENT, FOLDER)
    page.route(TRANSACTIONS, lambda route: (route.fetch(), route.abort()), times=1)
    prepare(page, "Copy", 3).click()
    press(page, "Undo")
    expect(page.get_by_text("Took back the copy of back/new/0002")).to_be_visible()
    assert stored(agent) == before


def test_two_changes_of_the_same_keys_are_undone_one_after_the_other(tab: BrowserTab, agent: AgentProcess) -> None:
    fill(agent, 3)
    before, page = stored(agent), open_as(tab, MANAGEMENT, FOLDER)
    prepare(page, "Import", 3).click()
    expect_offer(page, "Undo")
    prepare(page, "Delete", 3).click()
    page.locator(".toast", has_text="Deleted 3 keys").get_by_role("button", name="Undo").click()
    expect_offer(page, "Redo")
    press(page, "Undo")
    expect(page.get_by_text("Reverted 6 keys")).to_be_visible()
    assert stored(agent) == before


@pytest.mark.parametrize("is_answer_lost", [False, True])
def test_a_folder_that_moves_up_onto_its_own_names_is_moved_and_moved_back(
    tab: BrowserTab, agent: AgentProcess, is_answer_lost: bool
) -> None:
    for key in ("old/x", "old/old/x"):
        put(agent, f"back/{key}", key.encode())
    before, page = stored(agent), open_as(tab, MANAGEMENT, FOLDER)
    start = prepare(page, "Move", 2)
    page.get_by_label("To the folder").fill("back/")
    if is_answer_lost:
        page.route(TRANSACTIONS, lambda route: (route.fetch(), route.abort()))
    start.click()
    expect_offer(page, "Undo")
    assert stored(agent) == {"x": (b"old/x", 0), "old/x": (b"old/old/x", 0)}
    press(page, "Undo")
    expect_offer(page, "Redo")
    assert stored(agent) == before


@pytest.mark.parametrize("size", [1, 400_000], ids=["small value", "value too large for a transaction"])
def test_undo_of_a_rename_leads_back_to_the_old_name(tab: BrowserTab, agent: AgentProcess, size: int) -> None:
    put(agent, "back/one", b"x" * size, "?flags=3")
    before, page = stored(agent), open_as(tab, MANAGEMENT, "dc1/kv/back/one/edit")
    page.get_by_role("button", name="Rename").click()
    page.get_by_label("New name of the key").fill("back/two")
    page.keyboard.press("Enter")
    expect(page.locator("h1")).to_have_text("two")
    press(page, "Undo")
    expect(page.locator("h1")).to_have_text("one")
    assert stored(agent) == before


def test_undo_of_create_deletes_the_key(tab: BrowserTab, agent: AgentProcess) -> None:
    page = open_as(tab, MANAGEMENT, FOLDER)
    page.get_by_role("button", name="Create", exact=True).click()
    page.get_by_label("Name, below").fill("made")
    page.keyboard.press("Enter")
    press(page, "Undo")
    expect(page.get_by_text("Deleted back/old/made")).to_be_visible()
    assert stored(agent) == {}


def test_an_open_editor_shows_the_old_text_after_undo_of_its_save(tab: BrowserTab, agent: AgentProcess) -> None:
    put(agent, "back/one", b"first")
    page = open_as(tab, MANAGEMENT, "dc1/kv/back/one/edit")
    page.get_by_role("button", name="Edit", exact=True).click()
    field = page.get_by_role("textbox", name="Value of back/one")
    field.fill("second")
    page.get_by_role("button", name="Save", exact=True).click()
    press(page, "Undo")
    expect(field).to_have_value("first")
    expect(page.get_by_text("changed elsewhere")).to_have_count(0)
    field.fill("third")
    page.get_by_role("button", name="Save", exact=True).click()
    wait_for("the next save is no conflict", lambda: page.evaluate("1") and agent.kv_get("back/one") == b"third")


def test_a_move_that_a_limited_token_may_make_only_in_part_is_undone_by_that_token(
    tab: BrowserTab, agent: AgentProcess
) -> None:
    fill(agent, 100)
    rules = 'key_prefix "back/" { policy = "write" }\nkey_prefix "back/old/001" { policy = "read" }'
    before, page = stored(agent), open_as(tab, token_with(agent, rules), FOLDER)
    prepare(page, "Move", 100).click()
    expect(page.get_by_label("Your token may not")).to_contain_text("back/old/0019")
    expect(page.get_by_text("Moved 90 of 100 keys")).to_be_visible()
    assert len(tab.writes) == 4, "only the refused transaction is sent again, and only once"
    close_report(page)
    press(page, "Undo")
    expect_offer(page, "Redo")
    assert stored(agent) == before


def test_a_move_skips_and_names_locked_keys_also_one_that_is_locked_after_the_dialog_opened(
    tab: BrowserTab, agent: AgentProcess
) -> None:
    fill(agent, 4)
    holder = session(agent)
    put(agent, "back/old/0000", b"", f"?acquire={holder}")
    put(agent, "back/old/0001", b"", f"?flags={SEMAPHORE_FLAGS}")
    page = open_as(tab, MANAGEMENT, FOLDER)
    start = prepare(page, "Move", 4)
    expect(start).to_have_text("Move 2 keys")
    expect(page.get_by_label("Locked keys")).to_have_text("back/old/0000 back/old/0001")
    put(agent, "back/old/0002", b"", f"?acquire={holder}")
    start.click()
    expect(page.get_by_label("Skipped, because the key is locked")).to_contain_text("back/old/0002")
    assert sorted(stored(agent)) == ["new/0003", "old/0000", "old/0001", "old/0002"]
    assert get(agent, "back/old/0000")["Session"] == holder  # type: ignore[index]


def test_a_locked_key_cannot_be_renamed(tab: BrowserTab, agent: AgentProcess) -> None:
    put(agent, "back/one", b"", f"?acquire={session(agent)}")
    page = open_as(tab, MANAGEMENT, "dc1/kv/back/one/edit")
    page.get_by_role("button", name="Rename").click()
    page.get_by_label("New name of the key").fill("back/two")
    expect(page.get_by_text("A move skips locked keys")).to_be_visible()
    expect(page.get_by_role("dialog").get_by_role("button", name="Move")).to_be_disabled()
