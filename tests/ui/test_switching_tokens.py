"""Another token ends the old login as a logout does. Only the text of an open form outlives it."""

from collections.abc import Iterator
from typing import Any

import pytest

from tests.kit.processes import MANAGEMENT, AgentProcess
from tests.ui.seeding import get, put
from tests.ui.with_acls import STORED, another_tab, cluster_with_acls, log_in, log_out, open_as, token_with, write

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = [pytest.mark.slow, pytest.mark.access_control]

NO_TOKEN = "Requests carry no token."
ASKS_BEFORE_RELOAD = "!dispatchEvent(new Event('beforeunload', { cancelable: true }))"


@pytest.fixture(scope="module")
def agent(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AgentProcess]:
    with cluster_with_acls(tmp_path_factory.mktemp("switching")) as cluster:
        cluster.start()
        put(cluster.agents[0], "secret/key", b"hunter2")
        yield cluster.agents[0]
    cluster.assert_no_tracebacks()


@pytest.fixture(scope="module")
def weak(agent: AgentProcess) -> str:
    return token_with(agent, 'key_prefix "public/" { policy = "read" }')


def edit(page: Any, text: str) -> None:
    page.get_by_role("button", name="Edit", exact=True).click()
    page.get_by_role("textbox", name="Value of").fill(text)


def leave_for(page: Any, link: str) -> None:
    page.get_by_role("link", name=link, exact=True).first.click()
    page.get_by_role("button", name="Leave", exact=True).click()


@pytest.mark.parametrize("same", [False, True], ids=["a weak token", "the same token"])
def test_the_kept_token_does_not_outlive_a_login_that_is_not_kept(tab, weak, same):
    page = tab.open("settings")
    log_in(page, MANAGEMENT, keep=True)
    log_in(page, MANAGEMENT if same else weak)
    expect(page.get_by_text("for this tab only")).to_be_visible()
    expect(another_tab(tab).get_by_text(NO_TOKEN)).to_be_visible()


def test_a_switch_ends_the_old_login_in_other_tabs_and_their_forms_keep_their_text(tab, weak):
    page = tab.open("dc1/acls/policies/create")
    log_in(page, MANAGEMENT, keep=True)
    page.get_by_label("Name").fill("half-written")
    log_in(another_tab(tab), weak)
    expect(page.get_by_text("Log in here to get back what you had typed")).to_be_visible()
    assert MANAGEMENT not in page.evaluate(STORED)
    assert page.evaluate(ASKS_BEFORE_RELOAD)
    log_in(page, MANAGEMENT)
    expect(page.get_by_label("Name")).to_have_value("half-written")


def test_other_tabs_go_on_with_a_new_kept_token_and_with_their_import(tab, agent):
    page, successor = tab.open("dc1/kv/secret/"), token_with(agent, 'key_prefix "" { policy = "write" }')
    log_in(page, MANAGEMENT, keep=True)
    page.get_by_role("button", name="Import").click()
    page.get_by_label("or its text").fill("[]")
    log_in(another_tab(tab), successor, keep=True)
    expect(page.get_by_text("Logged in with the token of another tab")).to_be_visible()
    expect(page.get_by_label("or its text")).to_have_value("[]")
    assert MANAGEMENT not in page.evaluate(STORED)
    page.reload()
    expect(page.locator("#account")).to_have_text("Logged in")


def test_the_form_offers_to_keep_the_token_that_is_kept_already(tab, weak):
    page = tab.open("settings")
    log_in(page, MANAGEMENT, keep=True)
    page.locator("#account").click()
    page.get_by_role("button", name="Use another token").click()
    for secret in (weak, MANAGEMENT):
        page.get_by_label("Secret ID").fill(secret)
        expect(page.get_by_label("Keep it in this browser")).to_be_checked(checked=secret == MANAGEMENT)


def test_a_switch_leaves_no_name_draft_or_offer_to_undo(tab, agent, weak):
    put(agent, "secret/old", b"former")
    page = open_as(tab, MANAGEMENT, "dc1/kv/secret/old/edit")
    page.get_by_role("button", name="Delete", exact=True).click()
    page.get_by_role("dialog").get_by_role("button", name="Delete", exact=True).click()
    expect(page.get_by_role("button", name="Undo")).to_be_visible()
    page.get_by_role("main").get_by_role("link", name="key", exact=True).click()
    edit(page, "not saved")
    leave_for(page, "Events")
    expect(page.get_by_role("main")).to_contain_text("secret/old")
    log_in(page, weak)
    expect(page.locator("h1")).to_contain_text("Events")
    expect(page.locator("body")).not_to_contain_text("secret/")
    stored = page.evaluate(STORED)
    assert "secret/" not in stored
    assert MANAGEMENT not in stored


def test_an_open_editor_keeps_its_text_but_stores_it_only_for_a_token_that_may_read_the_key(tab, agent, weak):
    put(agent, "secret/edited", b"before")
    page = open_as(tab, MANAGEMENT, "dc1/kv/secret/edited/edit")
    edit(page, "after")
    log_in(page, weak)
    expect(page.get_by_text("You may not see this key")).to_be_visible()
    assert "secret/" not in page.evaluate(STORED)
    log_in(page, MANAGEMENT)
    page.wait_for_function("() => Object.keys(sessionStorage).some((name) => name.includes('draft'))")
    page.get_by_role("button", name="Go on editing").click()
    page.get_by_role("button", name="Save", exact=True).click()
    expect(page.get_by_text("Saved secret/edited")).to_be_visible()
    assert get(agent, "secret/edited")["Value"] == b"after"


def test_a_browser_without_storage_can_switch_the_token_and_keeps_a_new_key(tab, agent):
    tab.page.add_init_script(
        """for (const name of ['localStorage', 'sessionStorage'])
            Object.defineProperty(window, name, { get() { throw new DOMException('off', 'SecurityError'); } });"""
    )
    page = tab.open("dc1/kv/create")
    log_in(page, token_with(agent, 'key_prefix "" { policy = "write" }'))
    page.get_by_role("textbox", name="Value").fill("typed")
    log_in(page, MANAGEMENT)
    expect(page.locator("#account")).to_have_text("Logged in")
    expect(page.get_by_role("textbox", name="Value")).to_have_value("typed")
    assert MANAGEMENT not in page.evaluate("JSON.stringify(history.state)")


def test_a_token_for_one_page_names_the_kept_token_and_logs_out_only_its_own_tab(tab, agent):
    tried = write(agent, "acl/token", {"Description": "tried", "Policies": [{"Name": "global-management"}]})
    other = tab.open("dc1/kv/secret/key/edit")
    log_in(other, MANAGEMENT, keep=True)
    edit(other, "not saved")
    page = another_tab(tab, f"dc1/acls/tokens/{tried['AccessorID']}")
    page.get_by_role("button", name="Use it for this page").click()
    expect(page.get_by_text("This tab uses tried now")).to_be_visible()
    page.get_by_role("link", name="Key/Value").click()
    expect(page.get_by_role("main").get_by_role("link", name="secret").first).to_be_visible()
    expect(page.locator("main")).not_to_contain_text("secret/key")
    page.locator("#account").click()
    expect(page.get_by_role("dialog")).to_contain_text("still keeps the token Initial Management Token")
    page.keyboard.press("Escape")
    page.get_by_role("link", name="Settings").click()
    expect(page.get_by_role("main")).to_contain_text("still keeps the token Initial Management Token")
    page.get_by_role("button", name="Log out").click()
    expect(page.locator(".toast")).to_contain_text("Logged out of this tab only")
    page.reload()
    expect(page.locator("#account")).to_have_text("Log in")
    expect(other.get_by_role("textbox", name="Value of")).to_have_value("not saved")
    expect(another_tab(tab).get_by_text("kept in this browser.")).to_be_visible()


def test_using_a_token_for_one_page_asks_before_it_discards_a_draft(tab, agent):
    write(agent, "acl/token", {"Description": "asked about"})
    page = open_as(tab, MANAGEMENT, "dc1/kv/secret/key/edit")
    edit(page, "not saved")
    leave_for(page, "Access")
    page.get_by_role("link", name="asked about").click()
    page.get_by_role("button", name="Use it for this page").click()
    page.get_by_role("button", name="Use it", exact=True).click()
    expect(page.get_by_text("This tab uses asked about now")).to_be_visible()
    assert "draft" not in page.evaluate(STORED)


def test_a_draft_that_does_not_fit_into_the_storage_stays_until_a_reload_which_asks(tab, agent):
    put(agent, "large/key", b"before")
    page = open_as(tab, MANAGEMENT, "dc1/kv/large/key/edit")
    page.evaluate("() => { try { for (let n = 0; ; n++) sessionStorage[n] = 'x'.repeat(1000); } catch {} }")
    edit(page, "y" * 2000)
    page.get_by_role("link", name="Events").click()
    expect(page.get_by_role("dialog")).to_contain_text("only until this page is reloaded")
    page.get_by_role("button", name="Leave", exact=True).click()
    expect(page.locator("h1")).to_contain_text("Events")
    assert page.evaluate(ASKS_BEFORE_RELOAD)
    page.go_back()
    page.get_by_role("button", name="Go on editing").click()
    expect(page.get_by_role("textbox", name="Value of")).to_have_value("y" * 2000)
    log_out(page)
