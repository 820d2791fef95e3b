"""The history of a folder lists its writes, and takes the folder back to before any of them, from any browser."""

import json
import re
import subprocess
import sys
from base64 import b64encode
from collections.abc import Iterator
from typing import Any

import pytest

from tests.kit.processes import MANAGEMENT, AgentProcess, call_api
from tests.support.browser_settings import DESKTOP
from tests.ui.accessibility import violations
from tests.ui.key_changes import fill, names, prepare, stored
from tests.ui.seeding import put, put_many, session
from tests.ui.site_under_test import BrowserTab
from tests.ui.with_acls import cluster_with_acls, open_as, token_with

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = [pytest.mark.slow, pytest.mark.access_control]

WRITES_BACK = 'key_prefix "back/" { policy = "write" }'
KEEP, TAKE_BACK = "Leave these keys as they are now", "Take these keys back too"


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AgentProcess]:
    with cluster_with_acls(tmp_path_factory.mktemp("folder-history")) as cluster:
        cluster.start()
        yield cluster.agents[0]
    cluster.assert_no_tracebacks()


@pytest.fixture
def agent(server: AgentProcess) -> Iterator[AgentProcess]:
    yield server
    call_api(server, "DELETE", "/v1/erase/back/?recurse")


def rows_of(page: Any) -> Any:
    return page.get_by_role("table", name="Writes below").locator(".table-body").get_by_role("row")


def ask_to_go_back(page: Any, row: str) -> Any:
    rows_of(page).filter(has_text=row).first.get_by_role("link").click()
    page.get_by_role("button", name="Go back to before this").click()
    return page.get_by_role("dialog")


def confirm(dialog: Any, keys: str) -> None:
    dialog.get_by_role("button", name=f"Take back {keys}").click()


def overwrite(agent: AgentProcess, *keys: str) -> None:
    put_many(agent, [{"Verb": "set", "Key": f"back/{key}", "Value": "d3Jvbmc="} for key in keys])


@pytest.mark.parametrize("choice", [KEEP, TAKE_BACK])
def test_a_colleagues_import_is_taken_back_from_another_browser_beside_a_second_writer(browser, tab, agent, choice):
    colleague, second = token_with(agent, WRITES_BACK), token_with(agent, WRITES_BACK)
    fill(agent, 1500)
    before = stored(agent)
    with BrowserTab(browser, agent.http_url, DESKTOP) as theirs:
        batches = []

        def write_in_between(route: Any) -> None:
            batches.append(route)
            if len(batches) == 5:
                call_api(agent, "PUT", "/v1/kv/back/during", b"theirs", token=second)
            route.continue_()

        theirs.page.route("**/v1/txn", write_in_between)
        prepare(open_as(theirs, colleague, "dc1/kv/back/"), "Import", 1500).click()
        expect(theirs.page.get_by_text("Imported 3 000 keys")).to_be_visible()
    call_api(agent, "PUT", "/v1/kv/back/old/0007", b"mended", token=second)

    page = open_as(tab, MANAGEMENT, "dc1/kv/back/")
    page.get_by_role("link", name="History").click()
    expect(rows_of(page)).to_contain_text(["old/0007", re.compile("3 000 keys.*in 24 writes"), "during", "1 500 keys"])
    dialog = ask_to_go_back(page, "3 000 keys")
    expect(dialog.get_by_label("Changed since")).to_have_text(re.compile(r"during: .*old/0007: .*\(also in", re.DOTALL))
    expect(dialog.get_by_role("button", name="Take back")).to_be_disabled()
    dialog.get_by_label(choice).check()
    assert violations(page) == []
    confirm(dialog, "2 999 keys" if choice == KEEP else "3 001 keys")
    expect(page.locator(".toast.ok")).to_contain_text("Took back")
    assert stored(agent) == before | ({"during": (b"theirs", 0), "old/0007": (b"mended", 0)} if choice == KEEP else {})
    expect(rows_of(page).first).to_contain_text("2 999 keys" if choice == KEEP else "3 001 keys")


@pytest.mark.parametrize("change", ["Delete", "Move", "Copy"])
def test_work_on_a_folder_is_taken_back_after_a_reload(tab, agent, change):
    fill(agent, 100)
    before = stored(agent)
    page = open_as(tab, token_with(agent, WRITES_BACK), "dc1/kv/back/old/")
    prepare(page, change, 100).click()
    expect(page.locator(".toast.ok")).to_be_visible()
    open_as(tab, MANAGEMENT, "dc1/kv/back/?view=history")
    expect(rows_of(page)).to_have_count(2)
    confirm(ask_to_go_back(page, "keys"), "200 keys" if change == "Move" else "100 keys")
    expect(rows_of(page).first).to_contain_text("undo")
    assert stored(agent) == before
    page.get_by_label("singly").check()
    expect(rows_of(page).filter(has_text="writes")).to_have_count(0)


def test_an_import_by_the_command_is_one_write_which_appears_by_itself_and_going_back_has_an_undo(tab, agent):
    fill(agent, 400)
    before = stored(agent)
    page = open_as(tab, MANAGEMENT, "dc1/kv/back/?view=history")
    expect(rows_of(page)).to_have_count(1)
    values = {name: name if number % 10 else "wrong" for number, name in enumerate(names(400))}
    file = [
        {"key": f"back/old/{name}", "flags": 7, "value": b64encode(value.encode()).decode()}
        for name, value in values.items()
    ]
    command = [sys.executable, "-m", "pyconsul", "kv", "import", f"-http-addr={agent.http_url}"]
    command += [f"-token={token_with(agent, WRITES_BACK)}", "-"]
    subprocess.run(command, input=json.dumps(file), text=True, capture_output=True, timeout=60, check=True)
    imported = stored(agent)
    expect(rows_of(page)).to_contain_text(["40 keys", "400 keys"])
    confirm(ask_to_go_back(page, "40 keys"), "40 keys")
    expect(page.get_by_text("Took back 40 keys")).to_be_visible()
    assert stored(agent) == before
    page.get_by_role("button", name="Undo").click()
    expect(page.get_by_text("Restored 40 keys")).to_be_visible()
    assert stored(agent) == imported


def test_the_destination_of_a_move_leads_to_the_folder_that_has_both_halves(tab, agent):
    fill(agent, 2)
    before, page = stored(agent), open_as(tab, token_with(agent, WRITES_BACK), "dc1/kv/back/old/")
    prepare(page, "Move", 2).click()
    expect(page.locator("h1")).to_contain_text("new")
    open_as(tab, MANAGEMENT, "dc1/kv/back/new/?view=history")
    dialog = ask_to_go_back(page, "2 keys")
    expect(dialog).to_contain_text("also changed keys outside of back/new/, such as back/old/0000")
    dialog.get_by_role("link", name="open it in the folder above").click()
    page.get_by_role("button", name="Go back to before this").click()
    confirm(dialog, "4 keys")
    expect(page.get_by_text("Took back 4 keys")).to_be_visible()
    assert stored(agent) == before


def test_what_cannot_come_back_is_named_before_and_after(tab, agent):
    for key, value in (("small", b"1"), ("large", b"x" * 70_000), ("locked", b"2")):
        put(agent, f"back/{key}", value)
    overwrite(agent, "small", "large", "locked")
    put(agent, "back/locked", b"held", f"?acquire={session(agent)}")
    page = open_as(tab, MANAGEMENT, "dc1/kv/back/?view=history")
    dialog = ask_to_go_back(page, "3 keys")
    expect(dialog.get_by_label("too large to be kept")).to_have_text("back/large")
    expect(dialog.get_by_label("a session holds it")).to_have_text("back/locked")
    dialog.get_by_text("back/small").click()
    expect(dialog.get_by_label("Old and new value")).to_contain_text(re.compile("removed: − wrong.*added: . 1", re.S))
    confirm(dialog, "1 key")
    expect(page.locator(".toast.bad")).to_contain_text("Not taken back: 2 keys")
    expect(page.locator(".toast.ok")).to_have_count(0)
    assert agent.kv_get("back/small") == b"1"


@pytest.mark.gate
def test_a_key_that_changes_after_the_preview_stops_the_undo_and_is_in_the_next_preview(tab, agent):
    overwrite(agent, "a", "b")
    page = open_as(tab, MANAGEMENT, "dc1/kv/back/?view=history")
    dialog = ask_to_go_back(page, "2 keys")
    expect(dialog).to_contain_text("This deletes 2 keys that did not exist then")
    put(agent, "back/b", b"theirs")
    confirm(dialog, "2 keys")
    expect(dialog.get_by_role("alert")).to_contain_text("Somebody has written meanwhile")
    assert set(stored(agent)) == {"a", "b"}
    dialog.get_by_label(KEEP).check()
    confirm(dialog, "1 key")
    expect(page.get_by_text("Took back back/a")).to_be_visible()
    assert stored(agent) == {"b": (b"theirs", 0)}


def test_a_token_that_may_write_only_a_part_takes_back_that_part(tab, agent):
    secret = token_with(agent, WRITES_BACK + ' key_prefix "back/secret" { policy = "deny" }')
    overwrite(agent, "a", "b", "secret")
    page = open_as(tab, secret, "dc1/kv/back/?view=history")
    expect(page.get_by_text("Keys whose history you may not see are left out")).to_be_visible()
    confirm(ask_to_go_back(page, "2 keys"), "2 keys")
    expect(page.get_by_text("Took back 2 keys")).to_be_visible()
    assert set(stored(agent)) == {"secret"}


def test_older_writes_are_read_on_request_and_for_a_link(tab, agent):
    put(agent, "back/first", b"1")
    index = call_api(agent, "GET", "/v1/kv/back/first")[0]["ModifyIndex"]
    overwrite(agent, *(f"{number}/{each}" for number in range(40) for each in range(30)))
    for number in range(40):
        call_api(agent, "DELETE", f"/v1/kv/back/{number}/?recurse")
    page = open_as(tab, MANAGEMENT, "dc1/kv/back/?view=history")
    expect(rows_of(page).last).to_contain_text("at least 10 keys")
    page.get_by_role("button", name="Show older writes").click()
    expect(rows_of(page)).to_have_count(42)
    tab.open(f"dc1/kv/back/?view=history&index={index}")
    page.get_by_role("link", name="first", exact=True).click()
    expect(page.get_by_label("After the change")).to_contain_text("1")


def test_restoring_several_deleted_keys_leaves_out_an_earlier_deletion_unless_it_is_chosen(tab, agent):
    overwrite(agent, "a", "b", "maintenance")
    call_api(agent, "DELETE", "/v1/kv/back/maintenance")
    call_api(agent, "DELETE", "/v1/kv/back/?recurse")
    page = open_as(tab, MANAGEMENT, "dc1/kv/back/")
    page.get_by_role("button", name="Restore several").click()
    expect(page.get_by_label("back/maintenance, deleted")).not_to_be_checked()
    page.get_by_role("button", name="Restore 2 keys").click()
    expect(page.locator(".toast")).to_have_text(re.compile("^Restored 2 keys"))
    assert set(stored(agent)) == {"a", "b"}


def test_any_two_versions_of_a_key_are_compared_and_a_restore_shows_what_it_replaces(tab, agent):
    for value in (b"first", b"second", b"third", b"fourth"):
        put(agent, "back/key", value)
    page = open_as(tab, MANAGEMENT, "dc1/kv/back/key/edit?view=history")
    page.get_by_role("table", name="Changes of").locator("[data-row]").nth(1).click()
    expect(page.get_by_label("After the change")).to_contain_text("third")
    page.get_by_label("Compare with the value before").select_option(index=2)
    expect(page.get_by_label("Before the change")).to_contain_text("first")
    page.get_by_role("button", name="Restore this value").first.click()
    expect(page.get_by_role("dialog")).to_contain_text(re.compile("removed: − fourth.*added: . first", re.DOTALL))
    page.get_by_role("button", name="Restore", exact=True).click()
    expect(page.get_by_text("Restored back/key")).to_be_visible()
    assert agent.kv_get("back/key") == b"first"
