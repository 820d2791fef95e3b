"""Before a change removes a value that the history of keys will not hold, the page says so and offers its export."""

import base64
import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from pyconsul.state.history.pages import VALUE_MAX
from tests.kit.processes import MANAGEMENT, AgentProcess, call_api
from tests.ui.accessibility import violations
from tests.ui.key_changes import fill, prepare, prepare_import, stored
from tests.ui.seeding import put
from tests.ui.site_under_test import WAIT_MS, BrowserTab
from tests.ui.with_acls import cluster_with_acls, open_as, token_with

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = pytest.mark.slow

LONG = b"x\n" * (VALUE_MAX // 2) + b"x"
FOLDER = "dc1/kv/back/old/"


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AgentProcess]:
    excluded = 'key_history { exclude_prefixes = ["back/old/secret"] }'
    with cluster_with_acls(tmp_path_factory.mktemp("unkept"), "-hcl", excluded) as cluster:
        cluster.start()
        yield cluster.agents[0]
    cluster.assert_no_tracebacks()


@pytest.fixture
def agent(server: AgentProcess) -> Iterator[AgentProcess]:
    yield server
    call_api(server, "DELETE", "/v1/erase/back/?recurse")


def exported(page: Any, what: str) -> dict[str, bytes]:
    with page.expect_download() as download:
        page.get_by_role("button", name=f"Export {what}").click()
    return {
        each["key"]: base64.b64decode(each["value"]) for each in json.loads(Path(download.value.path()).read_text())
    }


@pytest.mark.parametrize("change", ["Delete", "Import"])
def test_a_dialog_names_and_exports_the_values_that_are_too_long_or_not_recorded(
    tab: BrowserTab, agent: AgentProcess, change: str
) -> None:
    unkept = {"back/old/long": LONG, "back/old/secret": b"password"}
    values = {**unkept, "back/old/longest-kept": LONG[1:]}
    for key, value in values.items():
        put(agent, key, value)
    page = open_as(tab, token_with(agent, 'key_prefix "back/" { policy = "write" }'), FOLDER)
    with tab.held_back("**/v1/history/**"):
        if change == "Delete":
            prepare(page, change, 3)
        else:
            prepare_import(page, list(values))
        expect(page.get_by_text("Only Undo can bring back 1 value")).to_be_visible()
    expect(page.get_by_label("Values that the history will not hold")).to_have_text("\n".join(unkept))
    assert violations(page) == []
    assert exported(page, "2 values") == unkept
    assert tab.writes == []


def test_a_dialog_says_while_the_history_has_not_answered_and_warns_of_nothing_that_it_keeps(
    tab: BrowserTab, agent: AgentProcess
) -> None:
    fill(agent, 2)
    page = open_as(tab, MANAGEMENT, FOLDER)
    with tab.held_back("**/v1/history/**"):
        prepare(page, "Delete", 2)
        expect(page.get_by_text("not known yet whether the history records")).to_be_visible()
    expect(page.get_by_text("not known yet")).to_have_count(0)
    expect(page.get_by_text("Only Undo")).to_have_count(0)
    page.get_by_label("Also forget all former values").check()
    expect(page.get_by_text("Nothing can bring back 2 values")).to_be_visible()
    assert exported(page, "2 values") == {"back/old/0000": b"0000", "back/old/0001": b"0001"}


def test_a_deletion_warns_if_the_servers_keep_no_history(tab: BrowserTab, agent: AgentProcess) -> None:
    fill(agent, 2)
    tab.page.route("**/v1/history/**", lambda route: route.fulfill(status=404))
    prepare(open_as(tab, MANAGEMENT, FOLDER), "Delete", 2)
    expect(tab.page.get_by_role("dialog")).to_contain_text("The servers keep no history of keys.")


def test_the_editor_and_the_history_warn_before_a_long_value_is_overwritten(
    tab: BrowserTab, agent: AgentProcess
) -> None:
    for value in (b"short", LONG):
        put(agent, "back/long", value)
    page = open_as(tab, MANAGEMENT, "dc1/kv/back/long/edit")
    page.get_by_role("button", name="Edit", exact=True).click()
    expect(page.get_by_text("Only Undo can bring back the present value")).to_be_in_viewport()
    assert exported(page, "the present value") == {"back/long": LONG}
    page.get_by_role("link", name="History").click()
    page.get_by_role("button", name="Restore this value").click()
    expect(page.get_by_role("dialog")).to_contain_text("Only Undo can bring back")


@pytest.mark.timeout(900)
def test_a_deletion_of_33_mib_can_be_undone(tab: BrowserTab, agent: AgentProcess) -> None:
    for number in range(66):
        put(agent, f"back/old/{number}", bytes([number]) * 512 * 1024)
    before, page = stored(agent), open_as(tab, MANAGEMENT, FOLDER)
    wait_ms = 5 * WAIT_MS  # Moving so many bytes through a browser takes most of the usual wait on an idle machine.
    page.set_default_timeout(wait_ms)
    prepare(page, "Delete", 66).click()
    page.get_by_role("button", name="Undo").click()
    expect(page.locator(".toast")).to_contain_text("Restored 66 keys", timeout=wait_ms)
    assert (stored(agent) == before) is True  # pytest would compare the bytes one by one


def test_a_long_value_that_the_page_still_shows_is_restored_from_there(tab: BrowserTab, agent: AgentProcess) -> None:
    put(agent, "back/long", LONG, "?flags=3")
    page = open_as(tab, MANAGEMENT, "dc1/kv/back/long/edit")
    expect(page.get_by_label("Value as text")).to_be_visible()
    call_api(agent, "DELETE", "/v1/kv/back/long")
    page.get_by_role("button", name="Restore it").click()
    expect(page.locator(".toast")).to_contain_text("Restored back/long")
    assert stored(agent) == {"long": (LONG, 3)}


def test_restoring_several_keys_promises_only_the_values_that_were_kept(tab: BrowserTab, agent: AgentProcess) -> None:
    fill(agent, 2)
    put(agent, "back/old/long", LONG)
    call_api(agent, "DELETE", "/v1/kv/back/?recurse")
    page = open_as(tab, MANAGEMENT, FOLDER)
    page.get_by_role("button", name="Restore several").click()
    expect(page.get_by_label("Keys that cannot be restored")).to_have_text("back/old/long")
    page.get_by_role("button", name="Restore 2 keys").click()
    expect(page.locator(".toast")).to_contain_text("Restored 2 keys")
    open_as(tab, MANAGEMENT, "dc1/kv/back/old/long/edit")
    expect(page.get_by_text("Its value was too long for the history")).to_be_visible()
    expect(page.get_by_role("button", name="Restore it")).to_have_count(0)


def test_the_list_of_deleted_keys_leads_to_all_keys_of_a_large_deletion(tab: BrowserTab, agent: AgentProcess) -> None:
    fill(agent, 1200)
    before, page = stored(agent), open_as(tab, token_with(agent, 'key_prefix "" { policy = "write" }'), FOLDER)
    prepare(page, "Delete", 1200).click()
    expect(page.get_by_role("button", name="Undo")).to_be_visible()
    tab.open(FOLDER).get_by_role("region", name="Deleted keys").get_by_role("link", name="history").click()
    page.get_by_role("row").filter(has_text="1 200 deleted").get_by_role("link").click()
    page.get_by_role("button", name="Go back to before this").click()
    page.get_by_role("button", name="Take back 1 200 keys").click()
    expect(page.get_by_text("Took back 1 200 keys")).to_be_visible()
    assert stored(agent) == before


def test_deleting_a_changed_key_all_the_same_warns_of_its_new_value(tab: BrowserTab, agent: AgentProcess) -> None:
    fill(agent, 2)
    page = open_as(tab, MANAGEMENT, FOLDER)
    delete = prepare(page, "Delete", 2)
    expect(page.get_by_role("dialog")).to_contain_text("2 keys")
    put(agent, "back/old/0001", LONG)
    delete.click()
    page.get_by_label("all the same").check()
    assert exported(page, "the present value") == {"back/old/0001": LONG}
