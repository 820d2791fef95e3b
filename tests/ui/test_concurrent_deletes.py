"""Moving, renaming and deleting keys that somebody else deletes while the dialog is open."""

import re
from collections.abc import Iterator
from typing import Any

import pytest

from tests.kit.processes import AgentProcess, Cluster, call_api, json_or_none
from tests.ui.seeding import put
from tests.ui.site_under_test import BrowserTab

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = pytest.mark.slow


@pytest.fixture
def agent(seeded: Cluster) -> Iterator[AgentProcess]:
    """An agent with the keys a, b and c in the folder race/old/."""
    agent = seeded.agents[0]
    for name in "abc":
        put(agent, f"race/old/{name}", name.encode())
    yield agent
    call_api(agent, "DELETE", "/v1/kv/race/?recurse")


def keys(agent: AgentProcess) -> list[str]:
    return [key.removeprefix("race/") for key in json_or_none(agent, "/v1/kv/race/?keys") or []]


def open_dialog(site: BrowserTab, path: str, button: str, shows: str) -> Any:
    """Returns the dialog once it has read the keys, which the text ``shows`` proves."""
    page = site.open(f"dc1/kv/race/{path}")
    page.get_by_role("button", name=button, exact=True).click()
    dialog = page.get_by_role("dialog")
    expect(dialog).to_contain_text(shows)
    return dialog


@pytest.mark.gate
def test_moving_a_folder_skips_and_reports_a_key_that_was_deleted_meanwhile(
    site: BrowserTab, agent: AgentProcess
) -> None:
    dialog = open_dialog(site, "old/", "Move", "3 keys")
    dialog.get_by_label("To the folder").fill("race/new/")
    call_api(agent, "DELETE", "/v1/kv/race/old/b")
    dialog.get_by_role("button", name="Move 3 keys").click()
    expect(dialog.get_by_label("Somebody else has deleted the key")).to_have_text("race/old/b → race/new/b")
    expect(dialog).to_contain_text("Moved 2 of 3 keys")
    assert keys(agent) == ["new/a", "new/c"]


@pytest.mark.parametrize("size", [1, 400_000], ids=["small value", "value too large for a transaction"])
def test_renaming_a_key_that_was_deleted_meanwhile_does_not_create_the_new_key(
    site: BrowserTab, agent: AgentProcess, size: int
) -> None:
    put(agent, "race/old/b", b"b" * size)
    dialog = open_dialog(site, "old/b/edit", "Rename", "This moves the key")
    dialog.get_by_label("New name of the key").fill("race/new/b")
    call_api(agent, "DELETE", "/v1/kv/race/old/b")
    dialog.get_by_role("button", name="Move").click()
    expect(dialog.get_by_label("Somebody else has deleted the key")).to_have_text("race/old/b → race/new/b")
    assert keys(agent) == ["old/a", "old/c"]


@pytest.mark.gate
def test_a_key_that_somebody_else_deleted_first_neither_fails_a_folders_deletion_nor_returns_with_undo(
    site: BrowserTab, agent: AgentProcess
) -> None:
    dialog = open_dialog(site, "old/", "Delete", "3 keys")
    call_api(agent, "DELETE", "/v1/kv/race/old/b")
    dialog.get_by_role("button", name="Delete 3 keys").click()
    expect(dialog).to_have_count(0)
    assert keys(agent) == []
    site.page.get_by_role("button", name="Undo").click()
    expect(site.page.get_by_text(re.compile(r"^Restored "))).to_be_visible()
    assert keys(agent) == ["old/a", "old/c"]


def test_deleting_a_folder_skips_and_reports_a_key_that_was_overwritten_meanwhile(
    site: BrowserTab, agent: AgentProcess
) -> None:
    dialog = open_dialog(site, "old/", "Delete", "3 keys")
    put(agent, "race/old/b", b"newer")
    dialog.get_by_role("button", name="Delete 3 keys").click()
    expect(dialog.get_by_role("region", name="Changed meanwhile")).to_have_text("race/old/b")
    expect(dialog).to_contain_text("Deleted 2 of 3 keys")
    assert keys(agent) == ["old/b"]


def test_undo_restores_keys_whose_deletion_was_applied_but_answered_with_a_server_error(
    site: BrowserTab, agent: AgentProcess
) -> None:
    def apply_and_fail(route: Any) -> None:
        route.fetch()
        route.fulfill(status=500, body="leadership lost while committing log")

    dialog = open_dialog(site, "old/", "Delete", "3 keys")
    site.page.route("**/v1/txn", apply_and_fail, times=1)
    dialog.get_by_role("button", name="Delete 3 keys").click()
    expect(site.page.get_by_text("Deleted 3 keys")).to_be_visible()
    site.page.get_by_role("button", name="Undo").click()
    expect(site.page.get_by_text("Restored 3 keys")).to_be_visible()
    assert keys(agent) == ["old/a", "old/b", "old/c"]
