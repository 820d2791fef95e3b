"""Outside the pages of keys: a write is what the user saw and chose, happens once, and tells why it has failed."""

from collections.abc import Iterator
from typing import Any

import pytest

from tests.kit.processes import MANAGEMENT, AgentProcess, call_api
from tests.support.browser_settings import PHONE
from tests.ui.accessibility import violations
from tests.ui.site_under_test import BrowserTab
from tests.ui.with_acls import cluster_with_acls, open_as, token_with, write

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = [pytest.mark.slow, pytest.mark.access_control]

LONG_NAME = "x" * 120


@pytest.fixture(scope="module")
def agent(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AgentProcess]:
    with cluster_with_acls(tmp_path_factory.mktemp("writes")) as cluster:
        cluster.start()
        for name in ("grafana", "backup", LONG_NAME):
            write(cluster.agents[0], "acl/policy", {"Name": name})
        yield cluster.agents[0]
    cluster.assert_no_tracebacks()


def button(page: Any, name: str) -> Any:
    return page.get_by_role("button", name=name, exact=True)


def tokens(agent: AgentProcess, description: str) -> list[Any]:
    return [each for each in call_api(agent, "GET", "/v1/acl/tokens") if each["Description"] == description]


def begin_token(tab: BrowserTab, description: str) -> Any:
    page = open_as(tab, MANAGEMENT, "dc1/acls/tokens/create")
    page.get_by_label("Description").fill(description)
    expect(page.get_by_label("Policies").locator("option", has_text="grafana")).to_have_count(1)
    return page


def lock(agent: AgentProcess, session: str, *keys: str) -> None:
    write(agent, "txn", [{"KV": {"Verb": "lock", "Key": key, "Session": session}} for key in keys])


def test_the_keyboard_grants_only_the_policy_that_it_ends_on(tab: BrowserTab, agent: AgentProcess) -> None:
    page = begin_token(tab, "by keyboard")
    page.get_by_label("Policies").press_sequentially("grafana")  # The first letter selects global-management.
    button(page, "Create").press("Enter")
    expect(page.locator("h1")).to_have_text("by keyboard")
    [token] = tokens(agent, "by keyboard")
    assert [each["Name"] for each in token["Policies"]] == ["grafana"]
    expect(page.get_by_role("main")).to_be_focused()


def test_enter_or_a_pointer_adds_a_policy_and_arrows_do_not(tab: BrowserTab) -> None:
    page = begin_token(tab, "with several policies")
    policies, chips = page.get_by_label("Policies"), page.get_by_role("button", name="(take away)")
    for key in ("ArrowDown", "ArrowDown", "ArrowDown"):
        policies.press(key)
    last = policies.input_value()
    policies.press("Enter")
    expect(chips).to_contain_text([last])
    expect(chips).to_have_count(1)
    policies.dispatch_event("pointerdown")
    policies.select_option(index=1)
    expect(chips).to_have_count(2)
    expect(policies).to_have_value("")
    assert violations(page) == []
    chips.first.press("Enter")
    expect(chips).to_have_count(1)
    expect(policies).to_be_focused()


def test_each_choice_from_a_list_that_the_keyboard_has_opened_is_added(tab: BrowserTab) -> None:
    page = begin_token(tab, "from an open list")
    policies, chips = page.get_by_label("Policies"), page.get_by_role("button", name="(take away)")
    for opener, name in (("Space", "backup"), ("Alt+ArrowDown", "grafana")):
        policies.press(opener)
        policies.select_option(name)
        page.keyboard.press("Escape")
    expect(chips).to_contain_text(["backup", "grafana"])


def test_a_name_that_was_typed_but_not_added_is_saved(tab: BrowserTab, agent: AgentProcess) -> None:
    page = begin_token(tab, "typed only")
    page.get_by_label("Services that it registers").press_sequentially("shop")
    button(page, "Create").click()
    expect(page.locator("h1")).to_have_text("typed only")
    page.get_by_label("Services that it registers").press_sequentially("shop2")
    button(page, "Save").click()
    expect(page.get_by_role("button", name="shop2 (take away)")).to_be_visible()
    expect(button(page, "Save")).to_be_focused()
    [token] = tokens(agent, "typed only")
    assert token["ServiceIdentities"] == [{"ServiceName": "shop"}, {"ServiceName": "shop2"}]


def begin_event(tab: BrowserTab, name: str, payload: str = "") -> Any:
    page = open_as(tab, MANAGEMENT, "dc1/events")
    button(page, "Fire an event").click()
    page.get_by_label("Name").fill(name)
    page.get_by_label("Payload").fill(payload)
    return page


def test_a_double_click_fires_one_event(tab: BrowserTab) -> None:
    page = begin_event(tab, "once")
    with tab.held_back("**/v1/event/fire/*"):
        button(page, "Fire").dblclick()
        page.keyboard.press("Enter")
    expect(page.get_by_role("table")).to_contain_text("once")
    assert len(tab.writes) == 1


def test_an_event_needs_a_name_shows_that_it_is_being_fired_and_can_be_read_whole(tab: BrowserTab) -> None:
    page = begin_event(tab, "   ", "long " * 50 + "end")
    expect(button(page, "Fire")).to_be_disabled()
    page.get_by_label("Name").fill("long")
    with tab.held_back("**/v1/event/fire/*"):
        button(page, "Fire").click()
        expect(page.locator("[aria-busy]")).to_be_focused()
    button(page, "Open the payload of long").click()
    expect(page.get_by_role("dialog")).to_contain_text("long end")


@pytest.mark.parametrize("repetition", ["second click", "held key"])
def test_a_repetition_that_reaches_the_clones_page_makes_no_further_token(
    tab: BrowserTab, agent: AgentProcess, repetition: str
) -> None:
    original = write(agent, "acl/token", {"Description": repetition})["AccessorID"]
    page = open_as(tab, MANAGEMENT, f"dc1/acls/tokens/{original}")
    if repetition == "held key":
        button(page, "Clone").focus()
        page.keyboard.down("Enter")
    else:
        button(page, "Clone").click()
    expect(page.get_by_text("Cloned")).to_be_visible()
    expect(page.get_by_role("main")).not_to_contain_text(original)
    if repetition == "held key":
        button(page, "Clone").focus()
        page.keyboard.down("Enter")
    else:
        button(page, "Clone").hover()
        page.mouse.down(click_count=2)
        page.mouse.up(click_count=2)
    # A later write shows that the repetition has had its time.
    page.get_by_label("Description").fill("the clone")
    button(page, "Save").click()
    expect(page.get_by_text("Saved", exact=True)).to_be_visible()
    assert len([each for each in tab.writes if each.endswith("/clone")]) == 1


def test_a_token_is_not_cloned_with_a_policy_that_its_page_did_not_show(tab: BrowserTab, agent: AgentProcess) -> None:
    token = write(agent, "acl/token", {"Description": "gains a policy"})
    page = open_as(tab, MANAGEMENT, f"dc1/acls/tokens/{token['AccessorID']}")
    expect(button(page, "Clone")).to_be_visible()
    button(page, "Live").click()
    write(agent, f"acl/token/{token['AccessorID']}", {**token, "Policies": [{"Name": "global-management"}]})
    button(page, "Clone").click()
    expect(page.get_by_text("Nothing was done")).to_contain_text("global-management")
    assert tab.writes == []


def test_a_write_whose_answer_is_lost_says_that_it_may_have_happened(tab: BrowserTab, agent: AgentProcess) -> None:
    def cut(route: Any) -> None:
        route.fetch()
        route.abort()

    page = begin_token(tab, "answer lost")
    page.route("**/v1/acl/token", cut)
    button(page, "Create").click()
    expect(page.get_by_text("The change may have been made all the same")).to_be_visible()
    assert len(tokens(agent, "answer lost")) == 1


def test_a_dialog_that_has_sent_its_write_stays_open_and_shows_the_failure(tab: BrowserTab) -> None:
    page = begin_event(tab, "too-large", "x" * 20_000)
    with tab.held_back("**/v1/event/fire/*"):
        button(page, "Fire").click()
        page.keyboard.press("Escape")
        expect(button(page, "Cancel")).to_be_disabled()
    expect(page.get_by_role("dialog").locator(".notice.bad")).to_be_visible()


def test_invalidating_stops_at_a_key_that_was_acquired_meanwhile(tab: BrowserTab, agent: AgentProcess) -> None:
    session = write(agent, "session/create", {"Name": "late", "Behavior": "delete"})["ID"]
    page = open_as(tab, MANAGEMENT, "dc1/sessions")
    button(page, "Invalidate late").click()
    dialog = page.get_by_role("dialog")
    expect(dialog).to_contain_text("It holds no key.")
    lock(agent, session, "locks/late")
    button(dialog, "Invalidate").click()
    expect(dialog).to_contain_text("Nothing was done: the session acquired locks/late")
    expect(dialog).to_contain_text("1 key will be deleted: locks/late")
    assert tab.writes == []
    button(dialog, "Invalidate").click()
    expect(page.get_by_text("Session late is invalidated")).to_be_visible()
    assert call_api(agent, "GET", f"/v1/session/info/{session}") == []


def test_a_session_tells_of_keys_that_are_not_listed(tab: BrowserTab, agent: AgentProcess) -> None:
    session = write(agent, "session/create", {"Name": "many"})["ID"]
    for folder in ("a", "b"):
        lock(agent, session, *(f"many/{folder}/{number}" for number in range(60)))
    page = open_as(tab, MANAGEMENT, "dc1/kv/many/a/0/edit")
    expect(page.get_by_role("region", name="Lock")).to_contain_text("and at least 89 more")
    open_as(tab, token_with(agent, 'session_prefix "" { policy = "write" }'), "dc1/sessions")
    button(page, "Invalidate many").click()
    expect(page.get_by_role("dialog")).to_contain_text("Keys that are hidden from you will be released too.")


def test_every_new_change_of_somebody_else_is_shown_before_saving(tab: BrowserTab, agent: AgentProcess) -> None:
    policy = write(agent, "acl/policy", {"Name": "contested"})
    page = open_as(tab, MANAGEMENT, f"dc1/acls/policies/{policy['ID']}")
    page.get_by_label("Rules").fill("# mine")
    for theirs in ("# the second person's", "# the third person's"):
        write(agent, f"acl/policy/{policy['ID']}", {**policy, "Rules": theirs})
        button(page, "Save").click()
        expect(page.get_by_text(f"Rules: {theirs}")).to_be_visible()
    assert tab.writes == []


def test_typed_rules_stay_when_somebody_deletes_the_policy(tab: BrowserTab, agent: AgentProcess) -> None:
    policy = write(agent, "acl/policy", {"Name": "doomed"})
    page = open_as(tab, MANAGEMENT, f"dc1/acls/policies/{policy['ID']}")
    page.get_by_label("Rules").fill("# an hour of work")
    call_api(agent, "DELETE", f"/v1/acl/policy/{policy['ID']}")
    expect(page.get_by_text("There is no such policy (any more).")).to_be_visible()
    expect(page.get_by_label("Rules")).to_have_value("# an hour of work")
    expect(button(page, "Save")).to_have_count(0)


def test_a_policy_of_another_datacenter_says_so(tab: BrowserTab, agent: AgentProcess) -> None:
    policy = write(agent, "acl/policy", {"Name": "remote", "Datacenters": ["dc2"]})
    token = write(agent, "acl/token", {"Policies": [{"Name": "remote"}]})
    page = open_as(tab, MANAGEMENT, "dc1/acls/policies")
    expect(page.get_by_role("row").filter(has_text="remote")).to_contain_text("only in dc2")
    tab.open(f"dc1/acls/policies/{policy['ID']}")
    expect(page.get_by_text("This policy applies only in dc2, so it has no effect in dc1.")).to_be_visible()
    tab.open(f"dc1/acls/tokens/{token['AccessorID']}")
    expect(page.get_by_role("button", name="remote, only in dc2")).to_be_visible()


def test_enter_submits_a_policy_and_failures_are_in_the_users_words(tab: BrowserTab) -> None:
    page = open_as(tab, MANAGEMENT, "dc1/acls/policies/create")
    page.get_by_label("Name").fill("grafana")
    page.keyboard.press("Enter")
    expect(page.get_by_text('The name "grafana" is taken.')).to_be_visible()
    tab.open("dc1/acls/tokens/1234")
    expect(page.get_by_text("There is no such token")).to_be_visible()
    tab.open("dc1/intentions/create")
    for label, text in (("Source", "web"), ("Destination", "db"), ("Description", "x" * 513)):
        page.get_by_label(label, exact=True).fill(text)
    page.get_by_label("Allow").check()
    button(page, "Create").click()
    expect(page.get_by_text("The description is too long: it may have 512 bytes.")).to_be_visible()


def test_names_in_rules_that_match_nothing_get_a_hint(tab: BrowserTab) -> None:
    page = open_as(tab, MANAGEMENT, "dc1/acls/policies/create")
    page.get_by_label("Rules").fill('key_prefix "/team/a/" { policy = "read" }\nkey_prefix "a/*" { policy = "read" }')
    expect(page.get_by_text('Keys do not begin with a slash: write "team/a/"')).to_be_visible()
    expect(page.get_by_text("* is no wildcard here")).to_contain_text('write key_prefix "a/"')


def test_resetting_all_settings_asks_first(tab: BrowserTab) -> None:
    page = tab.open("settings")
    page.get_by_label("dark", exact=True).check()
    button(page, "Reset all settings").click()
    expect(page.get_by_role("dialog")).to_contain_text("forgets your bookmarks")
    expect(page.locator("html")).to_have_attribute("data-theme", "dark")
    button(page, "Reset").click()
    expect(page.locator("html")).to_have_attribute("data-theme", "system")


def test_a_long_policy_name_fits_a_phone(tab: BrowserTab, agent: AgentProcess) -> None:
    token = write(agent, "acl/token", {"Policies": [{"Name": LONG_NAME}]})
    tab.page.set_viewport_size(PHONE)
    for path in (f"tokens/{token['AccessorID']}", "roles/create", "policies", "tokens"):
        page = open_as(tab, MANAGEMENT, f"dc1/acls/{path}")
        expect(page.get_by_role("main")).to_contain_text(LONG_NAME)
        assert page.evaluate("document.documentElement.scrollWidth") <= PHONE["width"], path
