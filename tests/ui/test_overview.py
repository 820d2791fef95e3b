"""What is wrong, and where: the overview, and the states and tags in the lists of nodes and services."""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.kit.processes import MANAGEMENT, AgentProcess, Cluster, call_api
from tests.support.browser_settings import DESKTOP, PHONE
from tests.ui.accessibility import OF_COLOURS, RULES, look_at, violations
from tests.ui.seeding import LONG_TAG, check, get, maintenance, put, register, seed_services, session
from tests.ui.site_under_test import BrowserTab
from tests.ui.with_acls import open_as

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = pytest.mark.slow

OWN_ENDPOINTS = "**/v1/internal/ui/{catalog-changes,health-summary}*"
FAILING = [
    "critical Node worker8 is unreachable with 2 instances of api, shop",
    "critical api 4 of 8 instances, on worker1, worker2, worker3 and 1 more",
    "critical api 1 of 8 instances, on worker5",
    "warning Node worker6: disk with 2 instances of api, shop",
    "warning queue 1 of 1 instance, on worker1",
]
OUTPUTS = ["Agent not live or unreachable", "Get ", "HTTP GET ", "/var is 91% full", "12,400 messages wait"]
CUT_OFF = """[document.documentElement, ...document.querySelectorAll('.tags .badge, .cell')]
    .filter((each) => each.offsetWidth > 1 && each.scrollWidth > each.clientWidth + 1).map((each) => each.innerText)"""
REORDERED = """() => {
    const texts = document.createTreeWalker(document.querySelector('main'), NodeFilter.SHOW_TEXT), wrong = [];
    for (let text, last; text = texts.nextNode();) {
        const block = text.parentElement.closest('p, h1, h2, dd, .cell');
        if (!block || text.parentElement.closest('.sr-only, .cause')) continue;
        for (const { index } of text.data.matchAll(/[!-~]|[\u05d0-\u05ea]+/g)) {
            const range = new Range();
            range.setStart(text, index); range.setEnd(text, index + 1);
            const { x, y } = range.getBoundingClientRect();
            if (last?.block === block && Math.abs(y - last.y) < 8 && x < last.x) wrong.push(block.textContent);
            last = { block, x, y };
        }
    }
    return [...new Set(wrong)];
}"""
"""The lines in which an ASCII character or a Hebrew word is drawn to the left of the one before it."""


@pytest.fixture(scope="module")
def agent(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AgentProcess]:
    """A client agent. Without a token, everything is allowed."""
    folder = tmp_path_factory.mktemp("overview")
    acl = {"enabled": True, "default_policy": "allow", "tokens": {"initial_management": MANAGEMENT}}
    (folder / "acl.json").write_text(json.dumps({"acl": acl}))
    with Cluster(folder, size=1, extra=["-ui", f"-config-file={folder / 'acl.json'}"]) as cluster:
        cluster.start()
        client = cluster.start_client(2)
        yield client
    cluster.assert_no_tracebacks()


@pytest.fixture
def site(browser: Any, agent: AgentProcess) -> Iterator[BrowserTab]:
    with BrowserTab(browser, agent.http_url, DESKTOP) as opened:
        yield opened
    for node in agent.catalog() - {"docker1", agent.name}:
        call_api(agent, "PUT", "/v1/catalog/deregister", json.dumps({"Node": node}).encode())


def row_of(page: Any, name: str) -> Any:
    return page.get_by_role("row").filter(has=page.get_by_role("link", name=name, exact=True))


@pytest.mark.parametrize("older", [False, True], ids=["changes", "servers without our endpoints"])
def test_failing_checks_are_grouped_by_service_and_cause(site: BrowserTab, agent: AgentProcess, older: bool) -> None:
    seed_services(agent)
    if older:
        site.page.route(OWN_ENDPOINTS, lambda route: route.fulfill(status=404))
    page = site.open("dc1/overview")
    lines = page.locator(".alarms li")
    order = (0, 1, 2, 3, 4) if older else (0, 1, 2, 4, 3)
    expect(lines).to_contain_text([FAILING[at] for at in order], use_inner_text=True)
    expect(lines.locator(".cause")).to_contain_text([OUTPUTS[at] for at in order])
    expect(page.get_by_text("they need servers of pyconsul 0.4.0")).to_have_count(int(older))
    assert ("since" in site.main_text()) != older
    expect(lines).to_have_count(len(FAILING))
    verdict = "Attention. 2 services and 1 node are critical. 3 services and 1 node have warnings."
    expect(page.locator("#verdict")).to_contain_text(verdict if older else "api and queue have no passing instance.")
    expect(page.locator(".planned .cause")).to_have_text(["Kernel upgrade until 14:00", "Moving to the new ledger"])
    expect(page.get_by_role("link", name="Services: 5")).to_be_visible()
    expect(page.get_by_role("link", name="Instances: 19")).to_be_visible()
    call_api(agent, "PUT", "/v1/catalog/deregister", b'{"Node": "worker8"}')
    expect(lines.first).to_contain_text("4 of 7 instances")
    lines.first.get_by_role("link", name="api").click()
    expect(page.get_by_role("table", name="Instances of api").get_by_role("row")).to_have_count(1 + 5)
    page.go_back()
    lines.get_by_role("link", name="worker5").click()
    expect(page.get_by_label("Output of api")).to_contain_text("no database")


def test_different_checks_with_the_same_output_are_listed_separately(site: BrowserTab, agent: AgentProcess) -> None:
    names = ("backup", "queue")
    for node, failing in zip("ab", names, strict=True):
        checks = [check(name, "critical" if name == failing else "passing", "TTL expired") for name in names]
        register(agent, node, {"ID": "jobs", "Service": "jobs"}, *checks)
    expect(site.open("dc1/overview").locator(".alarms .cause")).to_have_text([f"{name}: TTL expired" for name in names])


def test_maintenance_is_not_shown_as_critical_and_does_not_hide_failing_checks(
    site: BrowserTab, agent: AgentProcess
) -> None:
    register(agent, "a", {"Service": "web"}, check("web"), maintenance("New release", "web"))
    register(agent, "b", {"Service": "web"}, check("web"))
    call_api(agent, "PUT", "/v1/agent/maintenance?enable=true")
    page = site.open("dc1/overview")
    expect(page.locator(".planned .cause")).to_have_text(["No reason was given.", "New release"])
    for path, shown in (("nodes", "1 of 1 in maintenance"), ("services", "1 in maintenance"), ("overview", "New")):
        page.get_by_role("navigation", name="Pages").get_by_role("link", name=path).click()
        expect(page.locator("main")).to_contain_text(shown)
        assert "critical" not in site.main_text() and page.locator("main .bad").count() == 0
    register(agent, "a", {"Service": "web"}, check("web", "critical", "disk is full"))
    expect(page.locator(".alarms li")).to_contain_text(["on a (in maintenance), since "])
    expect(page.locator(".alarms .cause")).to_have_text("disk is full")
    call_api(agent, "PUT", "/v1/agent/maintenance?enable=false")
    expect(page.locator(".planned li")).to_have_count(1)


@pytest.mark.access_control
def test_overview_says_partial_view_instead_of_healthy_when_acls_hide_results(
    site: BrowserTab, agent: AgentProcess
) -> None:
    register(agent, "a", {"Service": "secret"}, check("secret", "critical"))
    rules = 'service "secret" { policy = "deny" }\nnode "docker1" { policy = "deny" }'
    policy = call_api(
        agent, "PUT", f"/v1/acl/policy?token={MANAGEMENT}", json.dumps({"Name": "part", "Rules": rules}).encode()
    )
    token = call_api(
        agent, "PUT", f"/v1/acl/token?token={MANAGEMENT}", json.dumps({"Policies": [{"ID": policy["ID"]}]}).encode()
    )
    site.page.add_init_script(f"sessionStorage.setItem('pyconsul:token', '{token['SecretID']}')")
    page = site.open("dc1/overview")
    verdict = page.locator("#verdict")
    expect(verdict).to_have_text("Partial view. You may not see all nodes and services, so others may be failing.")
    assert "secret" not in site.main_text()
    call_api(agent, "PUT", f"/v1/acl/policy/{policy['ID']}?token={MANAGEMENT}", b'{"Name": "part", "Rules": ""}')
    register(agent, "b")  # wakes the blocking query
    expect(verdict).to_contain_text("secret has no passing instance since ")


def test_node_list_shows_node_health_separately_from_service_health(site: BrowserTab, agent: AgentProcess) -> None:
    seed_services(agent)
    page = site.open("dc1/nodes")
    for node, own, services in (
        ("worker1", "passing", "1 of 3 critical"),
        ("worker6", "warning", "2 of 2 warning"),
        ("worker7", "maintenance", "2 of 2 in maintenance"),
        ("worker8", "critical", "2 of 2 critical"),
        (agent.name, "passing", "none"),
    ):
        cells = row_of(page, node).get_by_role("cell")
        expect(cells.nth(1)).to_have_text(own)
        expect(cells.nth(2)).to_have_text(services)


def test_long_tags_are_readable_and_the_pages_accessible(site: BrowserTab, agent: AgentProcess) -> None:
    seed_services(agent)
    page = site.open("dc1/services")
    expect(row_of(page, "shop")).to_contain_text("registered by nomad")
    row_of(page, "shop").get_by_role("link", name="more tags").click()
    expect(page.get_by_role("list", name="Tags").get_by_role("listitem")).to_have_count(30)
    for path, shown in (
        ("overview", "Kernel upgrade"),
        ("services", "traefik.enable"),
        ("services/shop/instances", "traefik.enable"),
        ("services/shop/instances/worker1/shop/metadata", LONG_TAG),
        ("nodes", "worker8"),
    ):
        site.open(f"dc1/{path}")
        expect(page.locator("main")).to_contain_text(shown)
        for look in site.looks():
            assert page.evaluate(CUT_OFF) == [], (path, look)
            if look.startswith("desktop") and path in ("overview", "services"):
                assert violations(page, OF_COLOURS if "dark" in look else RULES) == [], (path, look)


def test_hundreds_of_identical_check_failures_share_one_line_and_an_update_fetches_only_the_changed_rows(
    site: BrowserTab, agent: AgentProcess
) -> None:
    register(agent, "host")
    web = {"Service": "web", "Tags": ["long." * 16]}
    for begin in range(0, 200, 25):
        operations: list[Any] = []
        for port in range(8000 + begin, 8025 + begin):
            failing = check(f"c{port}", "critical", f"dial tcp 10.0.0.1:{port}: i/o timeout") | {
                "ServiceID": f"w{port}"
            }
            operations += [
                {"Service": {"Verb": "set", "Node": "host", "Service": web | {"ID": f"w{port}"}}},
                {"Check": {"Verb": "set", "Check": failing | {"Node": "host"}}},
            ]
        call_api(agent, "PUT", "/v1/txn", json.dumps(operations).encode())
    page = site.open("dc1/overview")
    expect(page.locator(".alarms li")).to_contain_text(["200 of 200 instances"])
    with page.expect_response(lambda response: "cursor=" in response.url and response.json()["Rows"]) as changes:
        register(agent, "host", web | {"ID": "w8000"}, check("c8000"))
    assert len(changes.value.json()["Rows"]) <= 2
    expect(page.locator(".alarms li")).to_contain_text(["199 of 200 instances"])
    page.set_viewport_size(PHONE)
    page.locator(".alarms").get_by_role("link", name="web", exact=True).click()
    first = page.locator(".table-body .table-row").first
    expect(first).to_contain_text("critical", use_inner_text=True)
    assert first.evaluate("(row) => row.scrollHeight <= row.clientHeight && row.scrollWidth <= row.clientWidth")
    page.set_viewport_size(DESKTOP)
    first.get_by_role("link", name="1 tag").click()
    expect(page.get_by_role("list", name="Tags")).to_have_text("long." * 16)


def test_service_with_no_passing_instance_is_listed_before_degraded_services(
    site: BrowserTab, agent: AgentProcess, tmp_path: Path
) -> None:
    for name in ("api", "cache", "mail", "queue", "search", "web", "postgres"):
        for node in ("app4", "app5"):
            register(agent, node, {"Service": name}, check(name))
    register(agent, "app3", {"Service": "api"}, check("api", "critical", "connect: connection refused"))
    register(agent, "app5", {"Service": "postgres"}, check("postgres", "warning", "replication lag 42 s"))
    register(agent, "app4", {"Service": "web"}, maintenance("new disk", "web"))
    register(agent, "app4", None, check("serfHealth", "critical", "Agent not live or unreachable"))
    page = site.open("dc1/overview")
    outage = r"postgres has no passing instance since .*\d\d:\d\d"
    expect(page.locator("#verdict")).to_contain_text(re.compile(rf"^Attention\. {outage}\. 6 services are degraded\."))
    effects = page.locator(".effects li")
    expect(effects).to_have_count(7)
    expect(effects.first).to_contain_text(re.compile(rf"{outage} \(1 critical, 1 warning\)"))
    expect(effects.nth(1)).to_contain_text("api has 1 of 3 instances passing (2 critical)")
    expect(page.locator(".alarms .subject")).to_have_text(["Node app4 is unreachable", "postgres", "api"])
    look_at(site, tmp_path, "outage")


def test_a_flapping_check_is_found_from_the_overview_alone(
    site: BrowserTab, agent: AgentProcess, tmp_path: Path
) -> None:
    page = site.open("dc1/overview")
    register(agent, "app1", {"Service": "payments"}, check("gateway"))
    statuses = ["passing", "critical", "passing", "warning", "passing"]
    for status in statuses:
        register(agent, "app2", {"Service": "payments"}, check("gateway", status), check("disk"))
    expect(page.locator("#verdict")).to_contain_text("Attention. 1 check is flapping.")
    line = page.get_by_role("region", name="Flapping checks").get_by_role("listitem")
    expect(line).to_contain_text(re.compile(r"payments on app2 changed 4 times since .*\d \(gateway, now passing\)"))
    line.get_by_role("link").click()
    changes = page.locator(".card", has_text="flapping").locator("ol .status")
    expect(changes).to_have_text(statuses[::-1])
    look_at(site, tmp_path, "flapping")
    site.open("dc1/nodes/app2")
    expect(changes).to_have_text(statuses[::-1])


def test_the_overview_of_many_degraded_services_fits_two_screens(site: BrowserTab, agent: AgentProcess) -> None:
    for name in (f"s{number}" for number in range(30)):
        register(agent, "a", {"Service": name}, check(name))
        register(agent, "b", {"Service": name}, check(name, "critical", "timeout"))
    register(agent, "b", {"Service": "zoo"}, check("zoo", "critical", "disk is full"))
    page = site.open("dc1/overview")
    expect(page.locator(".effects li").first).to_contain_text("zoo has no passing instance")
    expect(page.locator(".alarms li").first).to_contain_text("disk is full")
    assert page.evaluate("document.documentElement.scrollHeight") <= 2 * DESKTOP["height"]
    page.get_by_role("region", name="Affected services").get_by_role("button", name="Show all 31").click()
    expect(page.locator(".effects li")).to_have_count(31)


def test_right_to_left_names_do_not_reorder_the_text_around_them(site: BrowserTab, agent: AgentProcess) -> None:
    names = ("abc\u202egnp.exe", "\u05e9\u05e8\u05ea", "\u05d3\u05e3\u2069\u2067")
    for name in names:
        register(agent, name, {"Service": name}, check(name, "critical", name))
        register(agent, names[1], {"Service": name}, check(name, "critical", name))
    put(agent, f"{names[1]}/1", names[0].encode())
    for path, shown in (
        ("overview", "have no passing instance"),
        ("services", "gnp.exe"),
        (f"nodes/{names[1]}", "Recent changes"),
        (f"kv/{names[1]}/1/edit", "Created at index"),
    ):
        page = site.open(f"dc1/{path}")
        expect(page.locator("main")).to_contain_text(shown)
        assert page.evaluate(REORDERED) == [], path
    assert page.get_by_label("Value as text").text_content() == names[0]
    site.open("dc1/services").get_by_role("link", name="gnp.exe").click()
    expect(page).to_have_title(re.compile(r"^abc<U\+202E>gnp\.exe"))


def test_node_table_headers_do_not_wrap(site: BrowserTab, agent: AgentProcess) -> None:
    session(agent)
    place = {"Vec": [0.001], "Adjustment": 0, "Height": 0.001}
    coordinates = [{"Node": name, "Coord": place} for name in ("docker1", agent.name)]
    site.page.route("**/v1/coordinate/nodes*", lambda route: route.fulfill(json=coordinates))
    page = site.open("dc1/nodes")
    heads = page.get_by_role("columnheader")
    expect(heads).to_contain_text(["Version", "Sessions", "Round trip"])
    assert heads.evaluate_all("(heads) => heads.every((head) => head.firstChild.getClientRects().length === 1)")
    assert page.evaluate(CUT_OFF) == []


@pytest.mark.access_control
def test_an_expired_token_is_not_shown_as_a_deleted_key(site: BrowserTab, agent: AgentProcess) -> None:
    put(agent, "app/dsn", b"old")
    token = call_api(agent, "PUT", f"/v1/acl/token?token={MANAGEMENT}", b"{}")
    page = open_as(site, token["SecretID"], "dc1/kv/app/dsn/edit")
    page.get_by_role("button", name="Edit", exact=True).click()
    field = page.get_by_role("textbox", name="Value of app/dsn")
    field.fill("unsaved")
    call_api(agent, "DELETE", f"/v1/acl/token/{token['AccessorID']}?token={MANAGEMENT}")  # as the leader does at expiry
    page.evaluate("() => { const now = Date.now; Date.now = () => now() + 60_000; }")  # permissions are asked again
    expect(page.get_by_text("The token has expired, or may no longer read this key.")).to_be_visible()
    assert "deleted" not in site.main_text()
    expect(field).to_have_value("unsaved")
    page.get_by_role("button", name="Log in with another token").click()
    page.get_by_role("dialog").locator("input").first.fill(MANAGEMENT)
    page.keyboard.press("Enter")
    page.get_by_role("button", name="Go on editing").click()
    page.get_by_role("button", name="Save and close").click()
    expect(page.get_by_label("Value as text")).to_have_text("unsaved")
    assert get(agent, "app/dsn")["Value"] == b"unsaved"  # type: ignore[index]
