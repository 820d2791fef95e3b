"""Logging in and out: what the dialog accepts and says, what ends with a login, and what outlives a new one."""

from collections.abc import Iterator
from typing import Any

import pytest

from tests.kit.processes import MANAGEMENT, AgentProcess, call_api
from tests.ui.seeding import put
from tests.ui.site_under_test import BrowserTab
from tests.ui.with_acls import STORED, another_tab, cluster_with_acls, log_in, log_out, open_as, token_with, write

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = [pytest.mark.slow, pytest.mark.access_control]

RULES = 'key_prefix "typed/" { policy = "read" }'
ELSEWHERE = "/ui/licenses.txt"
"""A page on which the web UI does not run."""


@pytest.fixture(scope="module")
def agent(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AgentProcess]:
    with cluster_with_acls(tmp_path_factory.mktemp("login")) as cluster:
        cluster.start()
        put(cluster.agents[0], "secret/key", b"hunter2")
        yield cluster.agents[0]
    cluster.assert_no_tracebacks()


def type_draft(page: Any) -> None:
    page.get_by_role("button", name="Edit", exact=True).click()
    page.get_by_role("textbox", name="Value of secret/key").fill("not saved")
    page.wait_for_function("() => Object.keys(sessionStorage).some((name) => name.includes('draft'))")


def new_manager(agent: AgentProcess, description: str) -> Any:
    return write(agent, "acl/token", {"Description": description, "Policies": [{"Name": "global-management"}]})


def delete(agent: AgentProcess, token: Any) -> None:
    call_api(agent, "DELETE", f"/v1/acl/token/{token['AccessorID']}")


def test_enter_in_the_empty_field_keeps_the_login(tab: BrowserTab) -> None:
    page = tab.open("settings")
    log_in(page, MANAGEMENT, keep=True)
    page.locator("#account").click()
    page.get_by_role("button", name="Use another token").click()
    field = page.get_by_label("Secret ID")
    field.press("Enter")
    field.fill("unknown")
    field.press("Enter")
    expect(page.get_by_role("dialog")).to_contain_text("The agent does not know this token")
    assert MANAGEMENT in page.evaluate(STORED)


@pytest.mark.parametrize(("pasted", "named"), [(f"“{MANAGEMENT}”", "U+201C"), (f"{MANAGEMENT}\u200b", "U+200B")])
def test_a_special_character_in_a_token_is_named(tab: BrowserTab, pasted: str, named: str) -> None:
    page = tab.open("settings")
    page.locator("#account").click()
    page.get_by_label("Secret ID").fill(pasted)
    page.keyboard.press("Enter")
    expect(page.get_by_role("dialog")).to_contain_text(named)
    expect(page.get_by_text("Offline")).to_have_count(0)


def test_a_deleted_token_is_not_taken_for_the_recovery_token(tab: BrowserTab, agent: AgentProcess) -> None:
    token = new_manager(agent, "soon deleted")
    page = open_as(tab, token["SecretID"], "settings")
    delete(agent, token)
    page.locator("#account").click()
    expect(page.get_by_role("dialog")).to_contain_text("Log in with a token")
    page.get_by_role("dialog").get_by_role("button", name="Log out").click()
    expect(page.get_by_text("Requests carry no token.")).to_be_visible()


def test_using_a_token_for_one_page_leaves_the_kept_token(tab: BrowserTab, agent: AgentProcess) -> None:
    token = new_manager(agent, "for one page")
    page = tab.open(f"dc1/acls/tokens/{token['AccessorID']}")
    log_in(page, MANAGEMENT, keep=True)
    page.get_by_role("button", name="Use it for this page").click()
    expect(page.get_by_text("uses for one page now")).to_be_visible()
    other = another_tab(tab)
    other.locator("#account").click()
    expect(other.get_by_role("dialog")).to_contain_text("Initial Management Token")


def test_a_deleted_token_is_neither_used_nor_shown_as_alive(tab: BrowserTab, agent: AgentProcess) -> None:
    token = new_manager(agent, "deleted elsewhere")
    page = open_as(tab, MANAGEMENT, f"dc1/acls/tokens/{token['AccessorID']}")
    expect(page.locator("h1")).to_have_text("deleted elsewhere")
    page.get_by_role("button", name="Live").click()
    delete(agent, token)
    page.get_by_role("button", name="Use it for this page").click()
    expect(page.get_by_text("Nothing was done: this token was deleted")).to_be_visible()
    assert token["SecretID"] not in page.evaluate(STORED)
    page.get_by_role("button", name="Follow again").click()
    expect(page.get_by_text("There is no such token (any more).")).to_be_visible()
    expect(page.get_by_role("button", name="Clone")).to_have_count(0)


@pytest.mark.parametrize("keep", [True, False], ids=["kept", "typed into each tab"])
def test_log_out_ends_the_login_and_its_drafts_in_other_tabs(tab: BrowserTab, keep: bool) -> None:
    page = tab.open("dc1/kv/secret/key/edit")
    log_in(page, MANAGEMENT, keep=keep)
    type_draft(page)
    page.on("dialog", lambda question: question.dismiss())  # Nobody can choose to stay on the old page.
    other = another_tab(tab)
    if not keep:
        log_in(other, MANAGEMENT)
    log_out(other)
    expect(page.get_by_text("You may not see this key")).to_be_visible()
    stored = page.evaluate(STORED)
    assert MANAGEMENT not in stored
    assert "secret/key" not in stored


def test_a_tab_says_that_a_logout_in_another_tab_has_stopped_its_move(tab: BrowserTab) -> None:
    page = open_as(tab, MANAGEMENT, "dc1/kv/secret/")
    page.route("**/v1/txn", lambda route: None)  # never answered
    page.get_by_role("button", name="Move", exact=True).click()
    page.get_by_label("To the folder").fill("elsewhere/")
    page.get_by_role("button", name="Move 1 key").click()
    expect(page.get_by_role("progressbar")).to_be_visible()
    other = another_tab(tab)
    log_in(other, MANAGEMENT)
    log_out(other)
    expect(page.locator(".toast.bad")).to_contain_text("The logout has stopped unfinished work: Move 1 key")
    assert "secret/key" not in page.evaluate(STORED)


def test_a_reloaded_tab_keeps_its_token_when_the_browser_keeps_another(tab: BrowserTab, agent: AgentProcess) -> None:
    page = tab.open("dc1/kv/secret/key/edit")
    log_in(page, token_with(agent, RULES))
    log_in(another_tab(tab), MANAGEMENT, keep=True)
    page.reload()
    expect(page.get_by_text("You may not see this key")).to_be_visible()


def test_log_out_leaves_a_tab_with_another_token_logged_in(tab: BrowserTab, agent: AgentProcess) -> None:
    page = open_as(tab, token_with(agent, 'key_prefix "" { policy = "read" }'), "dc1/kv/secret/key/edit")
    before = page.evaluate("sessionStorage.getItem('pyconsul:logout')")
    other = another_tab(tab)
    log_in(other, MANAGEMENT)
    log_out(other)
    page.wait_for_function("(before) => sessionStorage.getItem('pyconsul:logout') !== before", arg=before)
    page.reload()
    expect(page.get_by_label("Value as text")).to_have_text("hunter2")


@pytest.mark.parametrize("keep", [True, False], ids=["kept", "typed into each tab"])
def test_a_tab_that_was_on_another_page_comes_back_logged_out(tab: BrowserTab, keep: bool) -> None:
    page = tab.open("dc1/kv/secret/key/edit")
    log_in(page, MANAGEMENT, keep=keep)
    type_draft(page)
    page.on("dialog", lambda question: question.accept())
    page.goto(tab.base + ELSEWHERE)
    other = another_tab(tab)
    if not keep:
        log_in(other, MANAGEMENT)
    log_out(other)
    page.go_back()
    expect(page.get_by_text("You may not see this key")).to_be_visible()
    assert "draft" not in page.evaluate(STORED)


def test_a_page_that_the_browser_restores_from_memory_is_logged_out(tab: BrowserTab) -> None:
    """The test browser has no back/forward cache, so the test makes the record of a logout and the event itself."""
    page = open_as(tab, MANAGEMENT, "dc1/kv/secret/key/edit")
    expect(page.get_by_label("Value as text")).to_have_text("hunter2")
    drawn = page.evaluate(
        """() => {
            localStorage.setItem('pyconsul:logout', '1');
            dispatchEvent(new PageTransitionEvent('pageshow', { persisted: true }));
            return document.body.textContent;
        }"""
    )
    assert drawn == ""
    expect(page.get_by_text("You may not see this key")).to_be_visible()


def test_log_out_drops_recent_names_undo_and_what_back_would_draw(tab: BrowserTab, agent: AgentProcess) -> None:
    put(agent, "secret/old", b"former")
    page = open_as(tab, MANAGEMENT, "dc1/kv/secret/old/edit")
    page.get_by_role("button", name="Delete", exact=True).click()
    page.get_by_role("dialog").get_by_role("button", name="Delete", exact=True).click()
    expect(page.get_by_role("button", name="Undo")).to_be_visible()
    page.get_by_role("main").get_by_role("link", name="key", exact=True).click()
    expect(page.get_by_label("Value as text")).to_have_text("hunter2")
    page.get_by_role("link", name="Events").click()
    expect(page.get_by_role("main")).to_contain_text("Deleted secret/old")
    log_out(page)
    expect(page.locator("body")).not_to_contain_text("secret/old")
    assert "secret/" not in page.evaluate(STORED)
    page.evaluate(
        """() => new MutationObserver(() => { window.drawn ||= document.body.textContent.includes('hunter2'); })
            .observe(document.body, { subtree: true, childList: true })"""
    )
    page.go_back()
    expect(page.get_by_text("You may not see this key")).to_be_visible()
    assert page.evaluate("window.drawn") is False


@pytest.mark.parametrize(
    ("path", "label"), [("dc1/acls/policies/create", "Rules"), ("dc1/intentions/create", "Description")]
)
def test_logging_in_again_keeps_what_was_typed(tab: BrowserTab, agent: AgentProcess, path: str, label: str) -> None:
    token = new_manager(agent, "ends while typing")
    page = open_as(tab, MANAGEMENT, path)
    page.get_by_label(label).fill(RULES)
    log_in(page, token["SecretID"])
    expect(page.get_by_label(label)).to_have_value(RULES)
    delete(agent, token)
    page.get_by_role("button", name="Live").click()  # Following again reads at once, and so meets the refusal.
    page.get_by_role("button", name="Follow again").click()
    expect(page.locator("#account")).to_have_text("Log in")
    log_in(page, MANAGEMENT)
    expect(page.get_by_label(label)).to_have_value(RULES)


@pytest.mark.parametrize("path", ["dc1/search?q=hunter&values=1", "dc1/kv/secret/?below=1&q=hunter&values=1"])
def test_search_results_leave_the_screen_when_the_token_ends(tab: BrowserTab, agent: AgentProcess, path: str) -> None:
    token = new_manager(agent, "ends after a search")
    page = open_as(tab, token["SecretID"], path)
    expect(page.get_by_role("main")).to_contain_text("hunter2")
    delete(agent, token)
    page.locator("#account").click()  # The dialog asks the agent for the token at once.
    expect(page.locator("main")).not_to_contain_text("hunter2")
