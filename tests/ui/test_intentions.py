"""Intentions in the web UI: the lists, checking a connection, and writes that lose nothing and need permission."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import quote

import pytest

from tests.kit.processes import MANAGEMENT, AgentProcess, Cluster, call_api, wait_for
from tests.support.browser_settings import DESKTOP
from tests.ui.accessibility import OF_COLOURS, RULES, violations
from tests.ui.site_under_test import BrowserTab
from tests.ui.with_acls import cluster_with_acls, open_as, token_with, write

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = pytest.mark.slow

INTENTIONS = "/v1/connect/intentions"
ENTRIES = "/v1/config/service-intentions"
PERMISSIONS = [
    {"Action": "deny", "HTTP": {"PathPrefix": "/admin", "Header": [{"Name": "x-team", "Exact": "a", "Invert": True}]}},
    {"Action": "allow", "HTTP": {"Methods": ["GET", "HEAD"]}},
]
SHARED = {"Meta": {"team": "shop"}, "JWT": {"Providers": [{"Name": "okta"}]}}
READS_ALL = 'service_prefix "" { policy = "read" }'


def write_entry(agent: AgentProcess, destination: str, sources: dict[str, Any], **more: Any) -> None:
    """``sources``: an action or L7 permissions, by name."""
    listed = [{"Name": name, "Action" if isinstance(it, str) else "Permissions": it} for name, it in sources.items()]
    write(agent, "config", {"Kind": "service-intentions", "Name": destination, "Sources": listed, **more})


def stored(agent: AgentProcess, destination: str) -> dict[str, Any]:
    """The intentions of a destination, by source."""
    found = call_api(agent, "GET", INTENTIONS)
    return {each["SourceName"]: each for each in found if each["DestinationName"] == destination}


def address(source: str, destination: str) -> str:
    """As Consul's UI has it."""
    return f"dc1/intentions/default:default:{source}:default:default:{destination}"


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AgentProcess]:
    with cluster_with_acls(tmp_path_factory.mktemp("intentions")) as cluster:
        cluster.start()
        agent = cluster.agents[0]
        for name in ("web", "api", "db"):
            write(agent, "catalog/register", {"Node": "n", "Address": "10.0.0.1", "Service": {"Service": name}})
        write(agent, "config", {"Kind": "service-defaults", "Name": "api", "Protocol": "http"})
        keys = {"Local": {"Filename": "keys.json"}}
        write(agent, "config", {"Kind": "jwt-provider", "Name": "okta", "JSONWebKeySet": keys})
        yield agent
    cluster.assert_no_tracebacks()


@pytest.fixture
def agent(server: AgentProcess) -> AgentProcess:
    """Every test begins with the same intentions."""
    for entry in call_api(server, "GET", ENTRIES):
        call_api(server, "DELETE", f"{ENTRIES}/{quote(entry['Name'], safe='')}")
    write_entry(server, "db", {"api": "allow", "*": "deny"})
    write_entry(server, "api", {"web": PERMISSIONS, "cron": "allow"}, **SHARED)
    write_entry(server, "*", {"monitor": "allow"})
    return server


def button(page: Any, name: str) -> Any:
    return page.get_by_role("button", name=name, exact=True)


def links(page: Any, table: str = "Intentions") -> Any:
    return page.get_by_role("table", name=table).get_by_role("link")


def check(page: Any, source: str, destination: str) -> Any:
    form = page.get_by_role("form", name="Check a connection")
    form.get_by_label("May the service").fill(source)
    form.get_by_label("call the service").fill(destination)
    page.keyboard.press("Enter")
    return form.get_by_role("status")


def fill(page: Any, source: str, destination: str, action: str) -> None:
    page.get_by_label("Source").fill(source)
    page.get_by_label("Destination").fill(destination)
    page.get_by_label(action, exact=True).check()


def delete(page: Any) -> None:
    button(page, "Delete").click()
    button(page.get_by_role("dialog"), "Delete").click()


def test_the_list_is_ordered_by_precedence_live_and_searchable(tab: BrowserTab, agent: AgentProcess) -> None:
    page = open_as(tab, MANAGEMENT, "dc1/intentions")
    order = ["api to db", "cron to api", "web to api", "All services (*) to db", "monitor to All services (*)"]
    expect(links(page)).to_have_text(order)
    expect(page.locator("main")).to_contain_text("the default policy denies it")
    write_entry(agent, "mail", {"web": "deny"})
    expect(links(page)).to_have_count(6)
    page.get_by_role("searchbox").fill("source:web")
    expect(links(page)).to_have_text(["web to api", "web to mail"])
    open_as(tab, MANAGEMENT, "dc1/intentions?access=app-aware")
    expect(links(page)).to_have_text(["web to api"])
    assert tab.writes == []


def test_connection_check_names_the_intention_or_default_policy_that_decides(
    tab: BrowserTab, agent: AgentProcess
) -> None:
    page = open_as(tab, MANAGEMENT, "dc1/intentions")
    for source, destination, answer in (
        ("api", "DB", "Allowed by the intention api → db"),
        ("default/api", "default/db", "Allowed by the intention api → db"),
        ("API", "db", "Denied by the intention All services (*) → db"),
        ("monitor", "db", "Denied by the intention All services (*) → db"),
        ("monitor", "web", "Allowed by the intention monitor → All services (*)"),
        ("cron", "api", "Allowed by the intention cron → api. Requests also need a JWT of okta"),
        ("web", "api", "deny if path begins with /admin and not (header x-team is a)"),
        ("web", "api", "Depends on the request"),
        ("db", "web", "Denied by the default policy"),
    ):
        expect(check(page, source, destination)).to_contain_text(answer)
        allowed = call_api(agent, "GET", f"{INTENTIONS}/check?source={source}&destination={destination}")["Allowed"]
        assert allowed == answer.startswith("Allowed")
    write_entry(agent, "web", {"db": "allow"})
    expect(page.get_by_role("form")).to_contain_text("Allowed by the intention db → web")


def test_an_intention_is_created_changed_and_deleted_in_the_tab_of_a_service(
    tab: BrowserTab, agent: AgentProcess
) -> None:
    page = open_as(tab, MANAGEMENT, "dc1/services/db/instances")
    page.locator("main").get_by_role("link", name="Intentions").click()
    incoming = page.get_by_role("table", name="Who may call db")
    expect(incoming.get_by_role("link")).to_have_count(3)
    expect(incoming.get_by_role("row").filter(has_text="overridden")).to_contain_text("monitor")
    expect(links(page, "Whom db may call")).to_have_text(["All services (*) to db"])
    button(page, "Create an intention").click()
    expect(page.get_by_label("Destination")).to_have_value("db")
    fill(page, "bill*", "db", "Allow")
    expect(page.get_by_text("* cannot be a part of a name")).to_be_visible()
    page.get_by_label("Source").fill(" billing ")
    expect(page.get_by_text("No such service is listed")).to_be_visible()
    page.get_by_label("Description").fill("invoices")
    page.keyboard.press("Enter")
    incoming.get_by_role("link", name="billing to db").click()
    assert [stored(agent, "db")["billing"][name] for name in ("Action", "Description")] == ["allow", "invoices"]
    page.get_by_label("Deny").check()
    button(page, "Save").click()
    expect(incoming.get_by_role("row").filter(has_text="billing")).to_contain_text("deny")
    incoming.get_by_role("link", name="billing to db").click()
    button(page, "Delete").click()
    expect(page.get_by_role("dialog")).to_contain_text("Without it, All services (*) → db decides")
    assert violations(page) == []
    button(page, "Cancel").click()
    assert "billing" in stored(agent, "db")
    delete(page)
    expect(incoming.get_by_role("link")).to_have_count(3)
    assert (tab.path, list(stored(agent, "db"))) == ("dc1/services/db/intentions", ["api", "*"])


@pytest.mark.access_control
def test_saving_keeps_permissions_jwt_and_metadata(tab: BrowserTab, agent: AgentProcess) -> None:
    expected = call_api(agent, "GET", f"{ENTRIES}/api")
    page = open_as(tab, MANAGEMENT, address("web", "api"))
    expect(page.get_by_text("allow if method is GET or HEAD")).to_be_visible()
    expect(page.get_by_text("pyconsul config read -kind service-intentions -name 'api'")).to_be_visible()
    expect(page.get_by_role("radio")).to_have_count(0)
    page.get_by_label("Description").fill("reads only")
    button(page, "Save").click()
    expect(page.get_by_text("Saved web → api")).to_be_visible()
    expected["Sources"][0]["Description"] = "reads only"
    assert call_api(agent, "GET", f"{ENTRIES}/api") | {"ModifyIndex": 0} == expected | {"ModifyIndex": 0}


def test_legacy_intentions_keep_their_ids_and_metadata(tab: BrowserTab, agent: AgentProcess) -> None:
    legacy = {"SourceName": "web", "DestinationName": "mail", "Action": "allow", "Meta": {"ticket": "17"}}
    made = call_api(agent, "POST", INTENTIONS, json.dumps(legacy).encode())["ID"]
    page = open_as(tab, MANAGEMENT, f"dc1/intentions/{made}")
    page.get_by_label("Deny").check()
    button(page, "Save").click()
    button(page, "Create an intention").click()
    fill(page, "api", "mail", "Allow")
    button(page, "Create").click()
    links(page).filter(has_text="api to mail").click()
    delete(page)
    expect(page.get_by_text("Deleted api → mail")).to_be_visible()
    (left,) = stored(agent, "mail").values()
    assert (left["ID"], left["Meta"], left["Action"]) == (made, {"ticket": "17"}, "deny")


def test_concurrent_change_to_an_intention_is_reported_instead_of_overwritten(
    tab: BrowserTab, agent: AgentProcess
) -> None:
    page = open_as(tab, MANAGEMENT, "dc1/intentions/create")
    fill(page, "api", "DB", "Deny")
    expect(page.get_by_text("This intention exists already")).to_be_visible()
    expect(button(page, "Create")).to_be_disabled()
    button(page, "Live").click()  # pauses, so that the page does not learn of what follows
    page.get_by_label("Destination").fill("mail")
    write_entry(agent, "mail", {"api": "allow"})
    button(page, "Create").click()
    expect(page.get_by_role("alert")).to_contain_text("somebody else has created this intention")
    assert tab.writes == []
    page.get_by_label("Destination").fill("db")
    page.get_by_role("link", name="api → db").click()
    page.get_by_label("Description").fill("mine")
    write_entry(agent, "db", {"api": "deny"})
    button(page, "Save").click()
    expect(page.get_by_role("alert")).to_contain_text("It now says deny")
    assert tab.writes == []
    button(page, "Save").click()
    links(page).filter(has_text="api to db").click()
    assert [stored(agent, "db")["api"][name] for name in ("Action", "Description")] == ["deny", "mine"]
    expect(page.get_by_label("Description")).to_have_value("mine")
    button(page, "Delete").click()
    write_entry(agent, "db", {"api": "allow"})
    button(page.get_by_role("dialog"), "Delete").click()
    expect(page.get_by_role("dialog")).to_contain_text("It now says allow")
    button(page, "Cancel").click()
    page.get_by_label("Description").fill("again")
    call_api(agent, "DELETE", f"{ENTRIES}/db")
    button(page, "Save").click()
    expect(page.get_by_role("alert")).to_contain_text("somebody else has deleted this intention")
    assert len(tab.writes) == 1


@pytest.mark.parametrize("name", ["<img src=x onerror=window.hacked=1>", "a:b %41?#&ü", "default/db", ".."])
def test_intention_with_special_characters_is_shown_escaped_and_has_a_working_url(
    tab: BrowserTab, agent: AgentProcess, name: str
) -> None:
    page = open_as(tab, MANAGEMENT, "dc1/intentions/create")
    fill(page, name, name, "Deny")
    button(page, "Create").click()
    links(page).filter(has_text=f"{name} to {name}").click()
    assert list(stored(agent, name)) == [name]
    page.reload()
    expect(page.locator("h1")).to_have_text(f"{name} → {name}")
    delete(page)
    expect(links(page)).to_have_count(5)
    assert stored(agent, name) == {}


def test_intention_whose_source_name_looks_namespaced_is_read_only(tab: BrowserTab, agent: AgentProcess) -> None:
    """A query would take it for the service api in the namespace default."""
    write_entry(agent, "db", {"api": "allow", "default/api": "deny"})
    page = open_as(tab, MANAGEMENT, address("default%252Fapi", "db"))
    expect(page.get_by_text("can be changed in its config entry only")).to_be_visible()
    expect(page.get_by_label("Deny")).to_be_disabled()
    expect(button(page, "Delete")).to_have_count(0)


def test_intention_with_a_peer_source_is_read_only_and_ignored_by_the_connection_check(
    tab: BrowserTab, agent: AgentProcess
) -> None:
    """Only Consul makes such intentions, so the test adds one to the list."""
    peered = {"SourceName": "web", "SourcePeer": "east", "DestinationName": "db", "Action": "allow", "Precedence": 9}
    listed = [peered, *call_api(agent, "GET", INTENTIONS)]
    tab.page.route(f"**{INTENTIONS}?*", lambda route: route.fulfill(json=listed))
    page = open_as(tab, MANAGEMENT, "dc1/intentions")
    expect(check(page, "web", "db")).to_contain_text("Denied by the intention All services (*) → db")
    links(page).filter(has_text="web of peer east").click()
    expect(page.get_by_text("only Consul can change it")).to_be_visible()
    expect(button(page, "Delete")).to_have_count(0)


@pytest.mark.parametrize("consul", [True, False], ids=["at Consul", "at pyconsul"])
def test_an_intention_that_shares_its_names_with_a_peers_is_written_only_at_pyconsul(
    tab: BrowserTab, agent: AgentProcess, consul: bool
) -> None:
    """Only Consul makes intentions of peers, so the test adds them to the list, and answers as its servers would."""
    peered = [{"SourceName": name, "SourcePeer": "east", "DestinationName": "db"} for name in ("api", "web")]
    tab.page.route(
        lambda url: url.partition("?")[0].endswith(INTENTIONS) and "index=" not in url,
        lambda route: route.fulfill(json=[*peered, *call_api(agent, "GET", INTENTIONS)]),
    )
    if consul:
        tab.page.route("**/v1/internal/ui/sessions?dc=dc1", lambda route: route.fulfill(status=500))
    tab.page.on("dialog", lambda question: question.accept())
    refusal = "the peer east has an intention with the same names"

    page = open_as(tab, MANAGEMENT, "dc1/intentions/create")
    page.get_by_label("Source").fill("web")
    page.get_by_label("Destination").fill("db")
    page.get_by_label("Deny").check()
    button(page, "Create").click()
    expect(page.get_by_text(refusal if consul else "Created web → db")).to_be_visible()
    tab.open(address("api", "db")).get_by_label("Deny").check()
    button(page, "Save").click()
    expect(page.get_by_text(refusal if consul else "Saved api → db")).to_be_visible()
    button(tab.open(address("api", "db")), "Delete").click()
    button(page.get_by_role("dialog"), "Delete").click()
    expect(page.get_by_text(refusal if consul else "Deleted api → db")).to_be_visible()
    assert len(tab.writes) == (0 if consul else 3)


def test_deleting_a_wildcard_intention_names_the_sources_that_it_lets_in(tab: BrowserTab, agent: AgentProcess) -> None:
    write_entry(agent, "*", {"monitor": "allow", "api": "allow", "*": "deny"})
    page = open_as(tab, MANAGEMENT, address("*", "db"))
    button(page, "Delete").click()
    dialog = page.get_by_role("dialog")
    expect(dialog.get_by_role("listitem")).to_have_text(["monitor → All services (*): allow"])
    write_entry(agent, "*", {"cache": "allow", "*": "deny"})
    button(dialog, "Delete").click()
    expect(dialog).to_contain_text("Nothing was done")
    expect(dialog.get_by_role("listitem")).to_have_text(["cache → All services (*): allow"])
    assert tab.writes == []
    button(dialog, "Delete").click()
    expect(dialog).to_have_count(0)
    assert "*" not in stored(agent, "db")


@pytest.mark.access_control
def test_deleting_an_intention_says_that_a_hidden_one_can_decide(tab: BrowserTab, agent: AgentProcess) -> None:
    write_entry(agent, "hidden", {"cron": "allow"})
    secret = token_with(agent, 'service "db" { policy = "read" intentions = "write" }')
    page = open_as(tab, secret, address("*", "db"))
    button(page, "Delete").click()
    expect(page.get_by_role("dialog")).to_contain_text("An intention that you may not see can decide instead")


@pytest.mark.access_control
def test_a_token_that_may_only_read_gets_no_buttons(tab: BrowserTab, agent: AgentProcess) -> None:
    secret = token_with(agent, READS_ALL)
    for path, loaded in (
        ("dc1/intentions", "Read-only"),
        ("dc1/intentions/create", "Read-only"),
        ("dc1/services/db/intentions", "Who may call db"),
        (address("api", "db"), "Read-only"),
    ):
        page = open_as(tab, secret, path)
        expect(page.get_by_text(loaded).first).to_be_visible()
        expect(page.locator("main form")).to_be_visible()
        for name in ("Create an intention", "Create", "Save", "Delete"):
            expect(button(page, name)).to_have_count(0)
    expect(page.get_by_label("Deny")).to_be_disabled()
    assert tab.failed == []


def test_editing_an_intention_requires_intention_write_on_its_destination(tab: BrowserTab, agent: AgentProcess) -> None:
    rules = (
        'service "db" { policy = "read" intentions = "write" } service "web" { policy = "read" intentions = "deny" }'
    )
    secret = token_with(agent, f'{rules} service "cron" {{ policy = "read" }}')
    page = open_as(tab, secret, "dc1/intentions")
    expect(check(page, "monitor", "web")).to_contain_text("Allowed. Seeing why needs the permission intention:read")
    expect(check(page, "cron", "api")).to_contain_text("This needs the permission service:read or intention:read")
    links(page).filter(has_text="cron to api").click()
    expect(page.get_by_text("needs the permission intention:write on api")).to_be_visible()
    expect(button(page, "Delete")).to_have_count(0)
    page.go_back()
    button(page, "Create an intention").click()
    fill(page, "db", "*", "Allow")
    expect(page.get_by_text("needs the permission intention:write on all services")).to_be_visible()
    expect(button(page, "Create")).to_have_count(0)
    fill(page, "web", "db", "Allow")
    button(page, "Create").click()
    expect(links(page).filter(has_text="web to db")).to_be_visible()
    assert tab.failed == []


@pytest.mark.access_control
def test_a_token_that_may_not_read_is_told_so(tab: BrowserTab, agent: AgentProcess) -> None:
    secret = token_with(agent, 'service_prefix "" { policy = "read" intentions = "deny" }')
    for path in ("dc1/intentions", "dc1/services/db/intentions", address("api", "db")):
        expect(open_as(tab, secret, path).get_by_text("You may not see the intentions")).to_be_visible()
    assert tab.failed == []


@pytest.mark.access_control
def test_intentions_are_the_first_page_of_a_token_that_may_read_nothing_else(
    tab: BrowserTab, agent: AgentProcess
) -> None:
    page = open_as(tab, token_with(agent, 'service "db" { policy = "deny" intentions = "read" }'), "")
    expect(check(page, "api", "db")).to_contain_text("Allowed by the intention api → db")


def test_the_pages_break_no_rule_of_accessibility_and_fit_a_phone(tab: BrowserTab) -> None:
    paths = ("dc1/intentions?from=web&to=api", "dc1/services/db/intentions", "dc1/intentions/create")
    for path in (*paths, address("web", "api")):
        page = open_as(tab, MANAGEMENT, path)
        expect(page.locator("main form")).to_be_visible()
        for look in tab.looks():
            assert violations(page, OF_COLOURS if look.endswith("dark") else RULES) == [], (path, look)
        page.set_viewport_size({"width": 320, "height": 700})
        button(page, "Menu").click()
        assert page.evaluate("document.documentElement.scrollWidth") <= 320, path
    expect(page.get_by_role("navigation", name="Pages").get_by_role("link").nth(1)).to_have_text("Services")


def test_list_of_5000_intentions_renders_few_rows_and_is_searchable(tab: BrowserTab, agent: AgentProcess) -> None:
    for destination in range(10):
        write_entry(agent, f"store-{destination}", {f"job-{source}": "allow" for source in range(500)})
    page = open_as(tab, MANAGEMENT, "dc1/intentions")
    expect(page.get_by_role("table")).to_have_attribute("aria-rowcount", "5006")
    assert links(page).count() < 100
    page.get_by_role("searchbox").fill("job-499 store-7")
    expect(links(page)).to_have_text(["job-499 to store-7"])


def test_secondary_writes_intentions_to_the_primary_and_says_when_connect_is_disabled(
    browser: Any, tmp_path: Path
) -> None:
    file = tmp_path / "secondary.json"
    file.write_text(json.dumps({"datacenter": "dc2", "primary_datacenter": "dc1"}))
    with Cluster(tmp_path / "one", size=1) as first:
        first.start()
        primary = first.agents[0]
        flags = ["-ui", f"-config-file={file}", f"-retry-join-wan={primary.address}"]
        with Cluster(tmp_path / "two", size=1, extra=flags) as second:
            second.start()
            secondary = second.agents[0]
            wait_for("the primary is known", lambda: secondary.request("GET", f"{INTENTIONS}?dc=dc1").status == 200)
            with BrowserTab(browser, secondary.http_url, DESKTOP) as tab:
                page = tab.open("dc2/intentions/create")
                expect(page.get_by_text("dc2 is a secondary datacenter")).to_contain_text("in the primary, dc1")
                fill(page, "web", "db", "Deny")
                button(page, "Create").click()
                expect(links(page)).to_have_text(["web to db"])
                assert [each["Action"] for each in call_api(primary, "GET", INTENTIONS)] == ["deny"]
                expect(check(page, "api", "db")).to_contain_text("Allowed by the default policy")
                write_entry(primary, "cache", {f"job-{number}": "allow" for number in range(1500)})
                expect(tab.open("dc1/intentions").get_by_role("table")).to_have_attribute("aria-rowcount", "1502")
                file.write_text(json.dumps({"datacenter": "dc2", "connect": {"enabled": False}}))
                secondary.restart()
                expect(tab.open("dc2/intentions").get_by_text("Connect is disabled")).to_be_visible()
                expect(button(page, "Create an intention")).to_have_count(0)
