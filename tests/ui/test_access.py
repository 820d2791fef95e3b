"""The page of a cluster with access control: logging in, what is hidden and not offered, tokens, policies and roles."""

from collections.abc import Iterator
from typing import Any

import pytest

from tests.kit.processes import MANAGEMENT, AgentProcess, Cluster, acl_flags, call_api, wait_for
from tests.support.browser_settings import DESKTOP, PHONE
from tests.ui.accessibility import violations
from tests.ui.site_under_test import BrowserTab

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = pytest.mark.slow

UNKNOWN = "99999999-2222-3333-4444-555555555555"
STORED = "JSON.stringify({ ...localStorage, ...sessionStorage })"
READER = "22222222-2222-3333-4444-555555555555"
DOCKER = "33333333-2222-3333-4444-555555555555"
SEEN_BY_READERS = (("node_prefix", ""), ("service_prefix", ""), ("key_prefix", "app/"))
READ = 'policy = "read"'
POLICIES = {
    "readers": "\n".join(f'{kind} "{name}" {{ {READ} }}' for kind, name in SEEN_BY_READERS),
    "docker": 'key_prefix "docker/" { policy = "write" }',
}
PAGES = ("overview", "docker", "kv", "nodes", "sessions", "services", "events", "acls/tokens", "acls/policies")


def ask(agent: AgentProcess, method: str, path: str, body: Any = None) -> Any:
    return call_api(agent, method, path, body, MANAGEMENT)


@pytest.fixture(scope="module")
def guarded(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AgentProcess]:
    folder = tmp_path_factory.mktemp("guarded")
    with Cluster(folder, size=1, extra=["-ui", *acl_flags()]) as cluster:
        agent = cluster.agents[0]
        agent.start(wait=False)
        wait_for("the first token works", lambda: ask(agent, "GET", "/v1/acl/tokens"))
        for name, rules in POLICIES.items():
            ask(agent, "PUT", "/v1/acl/policy", {"Name": name, "Rules": rules})
        for secret, policy in ((READER, "readers"), (DOCKER, "docker")):
            token = {"SecretID": secret, "Description": f"one of the {policy}", "Policies": [{"Name": policy}]}
            ask(agent, "PUT", "/v1/acl/token", token)
        for key in ("app/motd", "docker/nodes/10.1.1.1:2375", "secret/key"):
            ask(agent, "PUT", f"/v1/kv/{key}", b"hello")
        yield agent
    cluster.assert_no_tracebacks()


@pytest.fixture
def site(browser: object, guarded: AgentProcess) -> Iterator[BrowserTab]:
    with BrowserTab(browser, guarded.http_url, DESKTOP) as opened:
        yield opened


def use(site: BrowserTab, secret: str) -> None:
    """As if somebody had logged in with it in this tab."""
    site.page.add_init_script(f"sessionStorage.setItem('pyconsul:token', '{secret}')")


def log_in(site: BrowserTab, secret: str) -> None:
    site.page.get_by_role("banner").get_by_role("button", name="Log in").click()
    expect(site.page.get_by_role("dialog").get_by_label("Secret ID")).to_be_focused()
    site.page.keyboard.type(secret)
    site.page.keyboard.press("Enter")


def test_the_header_fits_a_phone(site: BrowserTab) -> None:
    use(site, MANAGEMENT)
    page = site.open("dc1/kv/app/")
    for width in (320, PHONE["width"]):
        page.set_viewport_size({"width": width, "height": 700})
        expect(page.get_by_role("banner").get_by_role("button", name="Logged in")).to_be_visible()
        assert page.evaluate("document.documentElement.scrollWidth") <= width
    assert violations(page) == []


@pytest.mark.access_control
@pytest.mark.parametrize("secret", ["", READER, DOCKER, MANAGEMENT])
def test_the_page_sends_no_request_that_acls_refuse(site: BrowserTab, secret: str) -> None:
    use(site, secret)
    for path in PAGES:
        page = site.open(f"dc1/{path}")
        expect(page.get_by_text("Loading")).to_have_count(0)
        assert violations(page) == [], path
    assert site.failed == []


@pytest.mark.access_control
def test_forbidden_key_page_keeps_its_url_and_shows_the_value_after_login(site: BrowserTab) -> None:
    page = site.open("dc1/kv/app/motd/edit")
    expect(page.get_by_text("You may not see this key")).to_be_visible()
    expect(page.get_by_text("This needs the permission key:read on app/motd")).to_be_visible()
    log_in(site, UNKNOWN)
    dialog = page.get_by_role("dialog")
    expect(dialog).to_contain_text("The agent does not know this token")
    assert UNKNOWN not in page.evaluate(STORED) and UNKNOWN not in page.url
    dialog.get_by_role("button", name="Cancel").click()
    log_in(site, READER)
    expect(page.get_by_label("Value as text")).to_have_text("hello")
    expect(page.get_by_role("region", name="About this key")).to_contain_text("by Initial Management Token")
    assert site.path == "dc1/kv/app/motd/edit"
    assert READER in page.evaluate(STORED)
    assert READER not in page.evaluate("JSON.stringify({ ...localStorage })")  # for this tab only
    page.get_by_role("button", name="Logged in").click()
    expect(dialog).to_contain_text("one of the readers")
    dialog.get_by_role("button", name="Log out").click()
    expect(page.get_by_text("You may not see this key")).to_be_visible()
    assert READER not in page.evaluate(STORED)


@pytest.mark.access_control
def test_page_opened_with_an_unknown_token_says_so_and_allows_a_new_login(site: BrowserTab) -> None:
    use(site, UNKNOWN)
    page = site.open("dc1/overview")
    expect(page.get_by_text("The agent does not know the token that this page uses")).to_be_visible()
    log_in(site, MANAGEMENT)
    expect(page.locator("#verdict")).to_be_visible()


@pytest.mark.access_control
def test_open_page_reports_an_unknown_token_after_the_token_is_deleted(site: BrowserTab, guarded: AgentProcess) -> None:
    policies = [{"Name": "readers"}]
    token = ask(guarded, "PUT", "/v1/acl/token", {"Description": "short", "Policies": policies})
    use(site, token["SecretID"])
    page = site.open("dc1/nodes")
    expect(page.get_by_role("button", name="Live")).to_be_visible()
    ask(guarded, "DELETE", f"/v1/acl/token/{token['AccessorID']}")
    expect(page.get_by_text("The agent does not know the token that")).to_be_visible()


@pytest.mark.access_control
def test_concurrent_edits_of_a_policy_ask_before_overwriting(site: BrowserTab, guarded: AgentProcess) -> None:
    policy = ask(guarded, "PUT", "/v1/acl/policy", {"Name": "shared", "Rules": 'key "a" { policy = "read" }'})
    path = f"/v1/acl/policy/{policy['ID']}"
    use(site, MANAGEMENT)
    page = site.open(f"dc1/acls/policies/{policy['ID']}")
    page.get_by_label("Rules").fill('key "mine" { policy = "read" }')
    ask(guarded, "PUT", path, {**policy, "Rules": 'key "theirs" { policy = "read" }'})
    page.get_by_role("button", name="Save").click()
    expect(page.get_by_text("Somebody else has changed the same fields")).to_be_visible()
    assert "theirs" in ask(guarded, "GET", path)["Rules"]
    page.get_by_role("button", name="Save").click()
    expect(page.get_by_text("Saved", exact=True)).to_be_visible()
    assert "mine" in ask(guarded, "GET", path)["Rules"]


@pytest.mark.access_control
def test_kv_write_buttons_are_hidden_where_the_token_cannot_write(site: BrowserTab) -> None:
    use(site, DOCKER)
    page = site.open("dc1/kv/docker/nodes/")
    expect(page.get_by_role("button", name="Create", exact=True)).to_be_visible()
    expect(page.get_by_text("Read-only")).to_have_count(0)
    site.open("dc1/kv")
    expect(page.get_by_text("Read-only: The token that this page uses may not write here")).to_be_visible()
    expect(page.get_by_text("Some things are hidden")).to_be_visible()
    expect(page.locator("[data-row]")).to_have_text(["docker/ (folder)"])
    for name in ("Create", "Import", "Delete docker/"):
        expect(page.get_by_role("button", name=name, exact=True)).to_have_count(0)


@pytest.mark.access_control
def test_limited_token_gets_buttons_only_for_its_permitted_actions(site: BrowserTab, guarded: AgentProcess) -> None:
    rules = 'key_prefix "own/" { policy = "write" } event "deploy" { policy = "write" }'
    rules += ' session_prefix "" { policy = "read" }'
    ask(guarded, "PUT", "/v1/acl/policy", {"Name": "limited", "Rules": rules})
    token = ask(guarded, "PUT", "/v1/acl/token", {"Policies": [{"Name": "limited"}]})
    use(site, token["SecretID"])
    page = site.open("dc1/kv/own/new/edit")
    page.get_by_role("button", name="Create it").click()
    expect(page.get_by_label("Name, below own/")).to_have_value("new")
    page.get_by_role("button", name="Create the key").click()
    expect(page.get_by_text("Created own/new")).to_be_visible()
    session = ask(guarded, "PUT", "/v1/session/create", {})["ID"]
    ask(guarded, "PUT", "/v1/txn", [{"KV": {"Verb": "lock", "Key": "own/new", "Session": session}}])
    expect(page.get_by_role("region", name="Lock")).to_contain_text(session)
    expect(page.get_by_role("button", name="Invalidate session")).to_have_count(0)

    site.open("dc1/events")
    page.get_by_role("button", name="Fire an event").click()
    page.get_by_role("dialog").get_by_label("Name").fill("deploy")
    page.get_by_role("dialog").get_by_role("button", name="Fire", exact=True).click()
    expect(page.get_by_role("table")).to_contain_text("deploy")


@pytest.mark.access_control
def test_policy_can_be_created_with_syntax_hints_attached_to_a_token_and_detached(
    site: BrowserTab, guarded: AgentProcess
) -> None:
    use(site, MANAGEMENT)
    page = site.open("dc1/acls/policies")
    page.get_by_role("button", name="Create a policy").click()
    page.get_by_label("Name").fill("web")
    rules = page.get_by_label("Rules")
    rules.fill('key_prefix "web/" {\n  policy = "wirte"\n}')
    expect(page.get_by_text("wirte is no level here")).to_be_visible()
    expect(page.locator(".code-field mark")).to_have_text('"wirte"')
    page.get_by_role("button", name="Create", exact=True).click()
    expect(page.get_by_text("Invalid key_prefix policy")).to_be_visible()  # the agent has the last word
    page.get_by_role("button", name="Line 2").click()
    page.keyboard.type('"write"')
    expect(page.get_by_text("is no level here")).to_have_count(0)
    assert violations(page) == []
    page.get_by_role("button", name="Create", exact=True).click()
    expect(page.locator("h1")).to_have_text("web")

    rules.fill('{"key_prefx": {"web/secret": {"policy": "deny"}}}')
    page.get_by_role("button", name="Save").click()
    expect(page.get_by_text('There is no resource "key_prefx", so its rules have no effect')).to_be_visible()
    rules.fill('key_prefix "web/" { policy = "write" }')
    page.get_by_role("button", name="Save").click()

    site.open("dc1/acls/tokens/create")
    page.get_by_label("Description").fill("the web servers")
    page.get_by_label("Policies").select_option("web")
    page.get_by_label("Services that it registers").fill("shop")
    page.keyboard.press("Enter")
    page.get_by_role("button", name="Create", exact=True).click()
    expect(page.locator("h1")).to_have_text("the web servers")
    [token] = [each for each in ask(guarded, "GET", "/v1/acl/tokens") if each["Description"] == "the web servers"]
    assert [each["Name"] for each in token["Policies"]] == ["web"]
    assert token["ServiceIdentities"] == [{"ServiceName": "shop"}]
    page.get_by_role("button", name="Show").click()
    expect(page.get_by_text(token["SecretID"])).to_be_visible()

    page.get_by_role("button", name="web (take away)").click()
    page.get_by_role("button", name="Save").click()
    expect(page.get_by_text("Saved", exact=True)).to_be_visible()
    assert "Policies" not in ask(guarded, "GET", f"/v1/acl/token/{token['AccessorID']}")
    page.get_by_role("button", name="Delete").click()
    page.get_by_role("dialog").get_by_role("button", name="Delete").click()
    expect(page.get_by_role("table", name="tokens")).to_contain_text("Initial Management Token")
    expect(page.get_by_role("link", name="the web servers")).to_have_count(0)


@pytest.mark.access_control
def test_created_role_is_listed_with_its_policy(site: BrowserTab, guarded: AgentProcess) -> None:
    use(site, MANAGEMENT)
    page = site.open("dc1/acls/roles/create")
    page.get_by_label("Name", exact=True).fill("on-call")
    page.get_by_label("Policies").select_option("readers")
    page.get_by_role("button", name="Create", exact=True).click()
    expect(page.locator("h1")).to_have_text("on-call")
    page.get_by_role("link", name="Roles").click()
    expect(page.get_by_role("table", name="roles")).to_contain_text("readers")


@pytest.mark.parametrize(("kind", "id_field"), [("token", "AccessorID"), ("role", "ID")])
def test_a_form_keeps_the_name_and_the_templated_policies_and_can_change_those(
    site: BrowserTab, guarded: AgentProcess, kind: str, id_field: str
) -> None:
    kept = {"TemplateName": "builtin/service", "TemplateVariables": {"Name": "Web.v2"}, "Datacenters": ["dc2"]}
    record = {"Name": "templated", "TemplatedPolicies": [kept, {"TemplateName": "builtin/dns"}]}
    id_ = ask(guarded, "PUT", f"/v1/acl/{kind}", record)[id_field]
    use(site, MANAGEMENT)
    page = site.open(f"dc1/acls/{kind}s/{id_}")
    expect(page.get_by_role("button", name="builtin/service:Web.v2, only in dc2")).to_be_visible()
    page.get_by_role("button", name="builtin/dns").click()
    page.get_by_label("Built-in templates", exact=True).press_sequentially("builtin/node:db:1")
    page.get_by_role("button", name="Save").click()
    expect(page.get_by_text("Saved", exact=True)).to_be_visible()
    saved = ask(guarded, "GET", f"/v1/acl/{kind}/{id_}")
    added = {"TemplateName": "builtin/node", "TemplateVariables": {"Name": "db:1"}}
    assert (saved["Name"], saved["TemplatedPolicies"]) == ("templated", [kept, added])


def test_leaving_a_form_with_unsaved_changes_asks_for_confirmation(site: BrowserTab) -> None:
    use(site, MANAGEMENT)
    page = site.open("dc1/acls/roles/create")
    page.get_by_label("Name", exact=True).fill("half-made")
    page.get_by_role("link", name="Nodes").click()
    expect(page.get_by_role("dialog")).to_contain_text("The changes are not saved")
    page.get_by_role("dialog").get_by_role("button", name="Stay").click()
    expect(page.get_by_label("Name", exact=True)).to_have_value("half-made")


@pytest.mark.access_control
def test_saving_a_token_with_live_updates_paused_does_not_restore_a_removed_policy(
    site: BrowserTab, guarded: AgentProcess
) -> None:
    token = {"Description": "shrinks", "Policies": [{"Name": "readers"}, {"Name": "docker"}]}
    path = f"/v1/acl/token/{ask(guarded, 'PUT', '/v1/acl/token', token)['AccessorID']}"
    use(site, MANAGEMENT)
    page = site.open(f"dc1/acls/tokens/{path.rsplit('/', 1)[1]}")
    page.get_by_role("button", name="Live").click()
    page.get_by_role("button", name="docker (take away)").click()
    page.get_by_role("button", name="Save").click()
    expect(page.get_by_text("Saved", exact=True)).to_have_count(1)
    expect(page.get_by_role("button", name="docker (take away)")).to_have_count(0)
    changed = {**ask(guarded, "GET", path), "ServiceIdentities": [{"ServiceName": "shop"}]}
    ask(guarded, "PUT", path, changed)  # by somebody else
    page.get_by_label("Description").fill("has shrunk")
    page.get_by_role("button", name="Save").click()
    expect(page.get_by_text("Saved", exact=True)).to_have_count(2)
    stored = ask(guarded, "GET", path)
    assert stored["Description"] == "has shrunk"
    assert [each["Name"] for each in stored["Policies"]] == ["readers"]
    assert stored["ServiceIdentities"] == [{"ServiceName": "shop"}]


@pytest.mark.access_control
def test_token_page_open_in_two_windows_still_loads_and_saves(site: BrowserTab, guarded: AgentProcess) -> None:
    use(site, MANAGEMENT)
    token = ask(guarded, "PUT", "/v1/acl/token", {"Description": "in two windows"})
    page = site.open(f"dc1/acls/tokens/{token['AccessorID']}")
    second = site.context.new_page()
    second.add_init_script(f"sessionStorage.setItem('pyconsul:token', '{MANAGEMENT}')")
    second.goto(page.url)
    for window in (page, second):
        expect(window.get_by_label("Policies").locator("option", has_text="readers")).to_have_count(1)
    second.get_by_label("Description").fill("saved at once")
    second.get_by_role("button", name="Save").click()
    expect(second.get_by_text("Saved", exact=True)).to_be_visible()


@pytest.mark.access_control
def test_a_double_click_makes_one_token(site: BrowserTab, guarded: AgentProcess) -> None:
    use(site, MANAGEMENT)
    page = site.open("dc1/acls/tokens/create")
    page.get_by_label("Description").fill("only one")
    page.get_by_role("button", name="Create", exact=True).dblclick()
    expect(page.locator("h1")).to_have_text("only one")
    assert [each["Description"] for each in ask(guarded, "GET", "/v1/acl/tokens")].count("only one") == 1


def test_a_value_from_before_the_tokens_time_is_called_withheld_and_is_not_restored(
    site: BrowserTab, guarded: AgentProcess
) -> None:
    ask(guarded, "PUT", "/v1/kv/docker/old/password", b"hunter2")
    ask(guarded, "DELETE", "/v1/kv/docker/old/password")
    token = ask(guarded, "PUT", "/v1/acl/token", {"Policies": [{"Name": "docker"}]})
    use(site, token["SecretID"])
    page = site.open("dc1/kv/docker/old/password/edit?view=history")
    expect(page.get_by_text("This value of 7 B is withheld.")).to_be_visible()
    expect(page.get_by_text('or one with acl = "write"')).to_be_visible()
    expect(page.get_by_role("button", name="Restore this value")).to_have_count(0)
    assert violations(page) == []
    site.open("dc1/kv/docker/old/?deleted=1")
    page.get_by_role("button", name="Restore", exact=True).click()
    expect(page.get_by_role("dialog").get_by_text("former values are withheld")).to_contain_text('acl = "write"')
    expect(page.get_by_text("not kept")).to_have_count(0)
    assert site.writes == []
    ask(guarded, "DELETE", f"/v1/acl/token/{token['AccessorID']}")
