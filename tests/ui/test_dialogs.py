"""A dialog acts on what it showed or not at all, also with late answers and a second writer."""

import re
import uuid
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from tests.kit.processes import MANAGEMENT, AgentProcess, call_api
from tests.ui.late_answers import hold, is_fresh_read, is_write, outlast_an_attempt, release
from tests.ui.seeding import put, session
from tests.ui.with_acls import cluster_with_acls, open_as, token_with, write

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = [pytest.mark.slow, pytest.mark.access_control]


@pytest.fixture(scope="module")
def agent(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AgentProcess]:
    with cluster_with_acls(tmp_path_factory.mktemp("dialogs")) as cluster:
        cluster.start()
        yield cluster.agents[0]
    cluster.assert_no_tracebacks()


@pytest.fixture
def name() -> str:
    return f"n{uuid.uuid4().hex[:8]}"


def button(within: Any, label: str) -> Any:
    return within.get_by_role("button", name=label, exact=True)


def session_names(agent: AgentProcess) -> set[str]:
    return {each["Name"] for each in call_api(agent, "GET", "/v1/session/list")}


def locked(agent: AgentProcess, name: str) -> str:
    """Returns a new session, which holds the key of its own name."""
    holder = session(agent, name=name)
    put(agent, name, b"", f"?acquire={holder}")
    return holder


type Opener = Callable[[AgentProcess, str], tuple[str, str, str]]
"""Makes a subject. Returns its page, the button that opens the dialog, and the one that confirms."""


def of_token(agent: AgentProcess, name: str) -> tuple[str, str, str]:
    return f"dc1/acls/tokens/{write(agent, 'acl/token', {'Description': name})['AccessorID']}", "Delete", "Delete"


def of_policy(agent: AgentProcess, name: str) -> tuple[str, str, str]:
    return f"dc1/acls/policies/{write(agent, 'acl/policy', {'Name': name})['ID']}", "Delete", "Delete"


def of_session(agent: AgentProcess, name: str) -> tuple[str, str, str]:
    locked(agent, name)
    return f"dc1/kv/{name}/edit", "Invalidate session", "Invalidate"


def of_intention(agent: AgentProcess, name: str) -> tuple[str, str, str]:
    write(agent, f"connect/intentions/exact?source=web&destination={name}", {"Action": "deny"})
    return f"dc1/intentions/default:default:web:default:default:{name}", "Delete", "Delete"


def of_maintenance(agent: AgentProcess, name: str) -> tuple[str, str, str]:
    node = call_api(agent, "GET", "/v1/agent/self")["Config"]["NodeName"]
    return f"dc1/nodes/{node}", "Start maintenance", "Start maintenance"


@pytest.mark.parametrize("opener", [of_token, of_policy, of_session, of_intention, of_maintenance])
def test_closing_a_dialog_during_its_check_writes_nothing(tab, agent, name, opener: Opener):
    path, opening, confirming = opener(agent, name)
    page = open_as(tab, MANAGEMENT, path)
    dialog = page.get_by_role("dialog")
    for close in (button(dialog, "Cancel").click, button(dialog, "Close").click, lambda: page.keyboard.press("Escape")):
        button(page, opening).click()
        held = hold(page, is_fresh_read)
        with page.expect_request(is_fresh_read):
            button(dialog, confirming).click()
        close()
        expect(dialog).to_have_count(0)
        release(page, held)
        outlast_an_attempt(page)
        assert tab.writes == []


def test_a_cancelled_login_keeps_no_token(tab):
    page = tab.open("settings")
    page.locator("#account").click()
    page.get_by_label("Secret ID").fill(MANAGEMENT)
    held = hold(page, lambda request: request.headers.get("x-consul-token") == MANAGEMENT)
    with page.expect_request(lambda request: request.headers.get("x-consul-token") == MANAGEMENT):
        page.keyboard.press("Enter")
    button(page, "Cancel").click()
    release(page, held)
    outlast_an_attempt(page)
    assert MANAGEMENT not in page.evaluate("JSON.stringify({ ...sessionStorage })")
    expect(page.locator("#account")).to_have_text("Log in")


@pytest.mark.parametrize("opener", [of_token, of_session, of_intention])
def test_a_dialog_cannot_be_cancelled_once_it_writes(tab, agent, name, opener: Opener):
    path, opening, confirming = opener(agent, name)
    page = open_as(tab, MANAGEMENT, path)
    dialog = page.get_by_role("dialog")
    button(page, opening).click()
    held = hold(page, is_write)
    with page.expect_request(is_write):
        button(dialog, confirming).click()
    expect(button(dialog, "Cancel")).to_be_disabled()
    expect(button(dialog, "Close")).to_be_disabled()
    for _ in range(3):
        page.keyboard.press("Escape")
    expect(dialog).to_be_visible()
    release(page, held)
    expect(page.locator(".toast.ok")).to_contain_text(name)
    expect(dialog).to_have_count(0)


def test_a_dialog_whose_write_hangs_can_be_left_and_a_toast_tells_the_failure(tab, agent, name):
    tab.page.clock.install()
    page = open_as(tab, MANAGEMENT, of_token(agent, name)[0])
    button(page, "Delete").click()
    held = hold(page, is_write)
    with page.expect_request(is_write):
        button(page.get_by_role("dialog"), "Delete").click()
    expect(button(page, "Cancel")).to_be_disabled()
    page.clock.run_for(10_000)
    button(page, "Stop waiting").click()
    expect(page.get_by_role("dialog")).to_have_count(0)
    held[0].fulfill(status=504, body="timeout")
    expect(page.locator(".toast.bad")).to_contain_text("No confirmation came")


def test_invalidate_ends_the_session_that_it_showed_after_the_lock_has_passed_on(tab, agent, name):
    alice, bob = locked(agent, name), session(agent, name=f"{name}-bob")
    rules = f'key "{name}" {{ policy = "read" }} session_prefix "" {{ policy = "write" }}'
    page = open_as(tab, token_with(agent, rules), f"dc1/kv/{name}/edit")
    button(page, "Invalidate session").click()
    steps = [("unlock", alice), ("lock", bob)]
    write(agent, "txn", [{"KV": {"Verb": verb, "Key": name, "Session": holder}} for verb, holder in steps])
    expect(page.locator(".lock-box")).to_contain_text(f"{name}-bob")
    dialog = page.get_by_role("dialog")
    expect(dialog.get_by_role("heading")).to_have_text(f"Invalidate session {name}")
    button(dialog, "Invalidate").click()
    expect(dialog).to_contain_text(f"Nothing was done: the session released {name}")
    expect(dialog).to_contain_text("It holds no key")
    button(dialog, "Invalidate").click()
    expect(dialog).to_have_count(0)
    assert session_names(agent) & {name, f"{name}-bob"} == {f"{name}-bob"}


def test_a_heartbeat_does_not_refuse_an_invalidation(tab, agent, name):
    holder = locked(agent, name)
    page = open_as(tab, MANAGEMENT, f"dc1/kv/{name}/edit")
    button(page, "Invalidate session").click()
    write(agent, f"session/renew/{holder}")
    put(agent, name, b"beat", f"?acquire={holder}")
    button(page, "Invalidate").click()
    expect(page.get_by_role("dialog")).to_have_count(0)
    assert name not in session_names(agent)


def test_a_session_that_takes_one_lock_after_another_can_be_invalidated(tab, agent, name):
    holder = locked(agent, name)
    page = open_as(tab, MANAGEMENT, "dc1/sessions")
    button(page, f"Invalidate {name}").click()
    put(agent, f"{name}/1", b"", f"?acquire={holder}")
    button(page, "Invalidate").click()
    page.get_by_label("Also if its keys change again").check()
    put(agent, f"{name}/2", b"", f"?acquire={holder}")
    button(page, "Invalidate").click()
    expect(page.get_by_role("dialog")).to_have_count(0)
    assert name not in session_names(agent)


@pytest.mark.parametrize(
    ("kind", "plural", "field"),
    [("token", "tokens", "Description"), ("policy", "policies", "Name"), ("role", "roles", "Name")],
)
def test_a_record_that_changes_under_the_dialog_is_shown_before_it_is_deleted(tab, agent, name, kind, plural, field):
    made = write(agent, f"acl/{kind}", {field: name})
    record_id = made.get("AccessorID") or made["ID"]
    page = open_as(tab, MANAGEMENT, f"dc1/acls/{plural}/{record_id}")
    button(page, "Delete").click()
    write(agent, f"acl/{kind}/{record_id}", {field: f"{name}-in-use"})
    expect(page.locator("h1")).to_have_text(f"{name}-in-use")
    dialog = page.get_by_role("dialog")
    expect(dialog.get_by_role("heading")).to_have_text(f"Delete {name}?")
    button(dialog, "Delete").click()
    expect(dialog).to_contain_text("Nothing was done")
    expect(dialog.get_by_role("heading")).to_have_text(f"Delete {name}-in-use?")
    assert tab.writes == []
    button(dialog, "Delete").click()
    expect(page.get_by_text(f"Deleted {name}-in-use")).to_be_visible()


def test_clone_asks_about_unsaved_changes_before_it_makes_a_token(tab, agent, name):
    page = open_as(tab, MANAGEMENT, of_token(agent, name)[0])
    page.get_by_label("Description").fill("edited")
    button(page, "Clone").click()
    button(page, "Stay").click()
    outlast_an_attempt(page)
    assert tab.writes == []
    before = page.url
    button(page, "Clone").click()
    button(page, "Leave").click()
    expect(page).not_to_have_url(before)
    assert len(tab.writes) == 1


def test_a_policy_that_would_lose_a_deny_is_refused_with_the_reason(tab, name):
    page = open_as(tab, MANAGEMENT, "dc1/acls/policies/create")
    page.get_by_label("Name").fill(name)
    button(page, "Write keys below a folder").click()
    rules = page.get_by_role("textbox", name="Rules")
    typed = rules.input_value() + 'key_prefx "folder/secret/" { policy = "deny" }'
    rules.fill(typed)
    button(page, "Create").click()
    expect(page.get_by_role("alert")).to_have_text(re.compile("^The policy was not saved, because .*key_prefx"))
    expect(rules).to_have_value(typed)
