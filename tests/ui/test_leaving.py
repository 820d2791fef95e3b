"""A form whose answers are late: leaving it, typing into it, and what others write meanwhile."""

import re
import uuid
from collections.abc import Iterator
from typing import Any

import pytest

from tests.kit.processes import MANAGEMENT, AgentProcess, call_api
from tests.ui.late_answers import hold, is_fresh_read, is_write, outlast_an_attempt, release
from tests.ui.seeding import put, session
from tests.ui.with_acls import cluster_with_acls, open_as, write

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = [pytest.mark.slow, pytest.mark.access_control]


@pytest.fixture(scope="module")
def agent(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AgentProcess]:
    with cluster_with_acls(tmp_path_factory.mktemp("leaving")) as cluster:
        cluster.start()
        yield cluster.agents[0]
    cluster.assert_no_tracebacks()


@pytest.fixture
def name() -> str:
    return f"n{uuid.uuid4().hex[:8]}"


def button(within: Any, label: str) -> Any:
    return within.get_by_role("button", name=label, exact=True)


def press_and_hold(page: Any, label: str, wanted: Any) -> list[Any]:
    held = hold(page, wanted)
    with page.expect_request(wanted):
        button(page, label).click()
    return held


def edit_policy(tab: Any, agent: AgentProcess, name: str) -> tuple[Any, Any]:
    policy = write(agent, "acl/policy", {"Name": name})
    page = open_as(tab, MANAGEMENT, f"dc1/acls/policies/{policy['ID']}")
    page.get_by_label("Description").fill("mine")
    return page, policy


def stored_policy(agent: AgentProcess, policy: Any) -> Any:
    return call_api(agent, "GET", f"/v1/acl/policy/{policy['ID']}")


def edit_intention(tab: Any, agent: AgentProcess, name: str) -> Any:
    write(agent, f"connect/intentions/exact?source=web&destination={name}", {"Action": "allow"})
    page = open_as(tab, MANAGEMENT, f"dc1/intentions/default:default:web:default:default:{name}")
    page.get_by_label("Deny").check()
    return page


def edit_key(tab: Any, agent: AgentProcess, name: str) -> Any:
    put(agent, name, b"old")
    page = open_as(tab, MANAGEMENT, f"dc1/kv/{name}/edit")
    button(page, "Edit").click()
    page.get_by_role("textbox", name="Value of").fill("mine")
    return page


@pytest.mark.parametrize("answer", [pytest.param("Leave", marks=pytest.mark.gate), "Stay"])
def test_a_save_waits_for_the_answer_to_the_question_whether_to_leave(tab, agent, name, answer):
    page, policy = edit_policy(tab, agent, name)
    held = press_and_hold(page, "Save", is_fresh_read)
    page.get_by_role("link", name="Nodes").click()
    expect(page.get_by_role("dialog")).to_contain_text("The changes are not saved.")
    release(page, held)
    outlast_an_attempt(page)
    assert tab.writes == []
    button(page, answer).click()
    expect(page.locator(".toast")).to_contain_text("Cancelled before it was sent" if answer == "Leave" else "Saved")
    outlast_an_attempt(page)
    assert stored_policy(agent, policy)["Description"] == ("" if answer == "Leave" else "mine")


def test_leaving_after_the_write_was_sent_says_so_and_the_next_page_keeps_its_own_question(tab, agent, name):
    page = edit_intention(tab, agent, name)
    held = press_and_hold(page, "Save", is_write)
    page.get_by_role("link", name="Access").click()
    expect(page.get_by_role("dialog")).to_contain_text("has been sent, and leaving does not take it back")
    button(page, "Leave").click()
    button(page, "Create a token").click()
    page.get_by_label("Description").fill("typed elsewhere")
    release(page, held)
    expect(page.locator(".toast")).to_contain_text("Saved web")
    outlast_an_attempt(page)
    assert tab.path == "dc1/acls/tokens/create"
    page.get_by_role("link", name="Nodes").click()
    expect(page.get_by_role("dialog")).to_contain_text("The changes are not saved.")


def test_a_write_that_fails_while_the_question_is_open_is_reported_on_the_next_page(tab, agent, name):
    page, _ = edit_policy(tab, agent, name)
    page.get_by_label("Name").fill("global-management")
    held = press_and_hold(page, "Save", is_write)
    page.get_by_role("link", name="Nodes").click()
    release(page, held)
    expect(page.locator(".toast.bad")).to_have_count(1)
    button(page, "Leave").click()
    expect(page.locator("h1")).to_contain_text("Nodes")
    expect(page.locator(".toast.bad")).to_be_visible()


def test_the_fields_of_a_form_are_locked_during_a_save_and_get_the_focus_back(tab, agent, name):
    page, _ = edit_policy(tab, agent, name)
    field = page.get_by_label("Description")
    held = hold(page, is_write)
    with page.expect_request(is_write):
        field.press("Enter")
    expect(field).to_be_disabled()
    release(page, held)
    expect(field).to_be_focused()


def test_text_that_is_typed_while_a_key_is_saved_stays_in_the_editor(tab, agent, name):
    page = edit_key(tab, agent, name)
    held = press_and_hold(page, "Save and close", is_write)
    page.get_by_role("textbox", name="Value of").fill("mine, and more")
    release(page, held)
    expect(page.locator(".toast")).to_contain_text("Saved")
    expect(page.get_by_text(", not saved")).to_be_visible()
    expect(page.get_by_role("textbox", name="Value of")).to_have_value("mine, and more")


def test_a_key_that_somebody_overwrites_right_after_the_save_counts_as_saved(tab, agent, name):
    page = edit_key(tab, agent, name)
    held = press_and_hold(page, "Save", lambda request: "consistent" in request.url)
    put(agent, name, b"theirs")
    release(page, held)
    expect(page.locator(".toast")).to_contain_text(f"Saved {name}")
    expect(page.get_by_text("This key was changed elsewhere")).to_be_visible()
    button(page, "Undo").click()
    expect(page.get_by_role("dialog")).to_contain_text("somebody else has changed")
    assert agent.kv_get(name) == b"theirs"


@pytest.mark.parametrize("action", ["Save", "Delete"])
def test_a_policy_that_somebody_changes_while_the_lock_out_is_checked_keeps_that_change(tab, agent, name, action):
    page, policy = edit_policy(tab, agent, name)
    if action == "Delete":
        button(page, "Delete").click()
    held = hold(page, lambda request: request.url.endswith("/acl/roles"))
    with page.expect_request("**/acl/roles"):
        button(page, action).last.click()
    write(agent, f"acl/policy/{policy['ID']}", {**policy, "Rules": 'operator = "deny"'})
    release(page, held)
    expect(page.get_by_text("Saved" if action == "Save" else "somebody else changed it")).to_be_visible()
    assert stored_policy(agent, policy)["Rules"] == 'operator = "deny"'


def test_deny_is_not_reported_as_saved_over_http_permissions(tab, agent, name):
    page = edit_intention(tab, agent, name)
    write(agent, "config", {"Kind": "service-defaults", "Name": name, "Protocol": "http"})
    source = {"Name": "web", "Permissions": [{"Action": "allow", "HTTP": {"PathPrefix": "/"}}]}
    write(agent, "config", {"Kind": "service-intentions", "Name": name, "Sources": [source]})
    button(page, "Save").click()
    expect(page.get_by_role("alert")).to_contain_text("“deny” cannot stand beside them")
    expect(button(page, "Save")).to_be_disabled()
    assert tab.writes == []


def test_ending_a_maintenance_shows_its_reason_and_spares_a_newer_one(tab, agent):
    write(agent, "agent/maintenance?enable=true&reason=kernel")
    page = open_as(tab, MANAGEMENT, f"dc1/nodes/{agent.name}")
    button(page, "End maintenance").click()
    dialog = page.get_by_role("dialog")
    expect(dialog).to_contain_text("kernel")
    write(agent, "agent/maintenance?enable=false")
    write(agent, "agent/maintenance?enable=true&reason=disks")
    expect(page.locator(".checks")).to_contain_text("disks")
    button(dialog, "End maintenance").click()
    expect(dialog).to_contain_text("somebody else started another maintenance")
    assert tab.writes == []


def test_a_dialog_that_goes_with_its_subject_says_so(tab, agent, name):
    holder = session(agent, name=name)
    page = open_as(tab, MANAGEMENT, "dc1/sessions")
    button(page, f"Invalidate {name}").click()
    write(agent, f"session/destroy/{holder}")
    expect(page.locator(".toast")).to_contain_text(re.compile(f"Invalidate session {name}.*Nothing was done"))
