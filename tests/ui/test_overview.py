"""What is wrong, and where: the overview, and the states and tags in the lists of nodes and services."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

import pytest

from tests.kit.processes import MANAGEMENT, AgentProcess, Cluster, call_api, wait_for
from tests.support.browser_settings import DESKTOP, PHONE
from tests.ui.accessibility import OF_COLOURS, RULES, violations
from tests.ui.seeding import LONG_TAG, check, maintenance, register, seed_services
from tests.ui.site_under_test import BrowserTab

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = pytest.mark.slow

CHANGES = "**/v1/internal/ui/catalog-changes*"
FAILING = [
    "critical Node worker8 is unreachable with 2 instances of api, shop Agent not live or unreachable",
    "critical api 4 of 8 instances, on worker1, worker2, worker3 and 1 more Get ",
    "critical api 1 of 8 instances, on worker5 HTTP GET ",
    "warning Node worker6: disk with 2 instances of api, shop /var is 91% full",
    "warning queue 1 of 1 instance, on worker1 12,400 messages wait",
]
CUT_OFF = """[document.documentElement, ...document.querySelectorAll('.tags .badge, .cell')]
    .filter((each) => each.offsetWidth > 1 && each.scrollWidth > each.clientWidth + 1).map((each) => each.innerText)"""


@pytest.fixture(scope="module")
def agent(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AgentProcess]:
    """A client agent. Without a token, everything is allowed."""
    folder = tmp_path_factory.mktemp("overview")
    acl = {"enabled": True, "default_policy": "allow", "tokens": {"initial_management": MANAGEMENT}}
    (folder / "acl.json").write_text(json.dumps({"acl": acl}))
    with Cluster(folder, size=1, extra=["-ui", f"-config-file={folder / 'acl.json'}"]) as cluster:
        cluster.start()
        client = cluster.new_client(2)
        client.start()
        wait_for("the client is in the catalog", lambda: client.name in client.healthy_nodes())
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


@pytest.mark.parametrize("older", [False, True], ids=["changes", "servers without that endpoint"])
def test_failing_checks_are_grouped_by_service_and_cause(site: BrowserTab, agent: AgentProcess, older: bool) -> None:
    seed_services(agent)
    if older:
        site.page.route(CHANGES, lambda route: route.fulfill(status=404))
    page = site.open("dc1/overview")
    lines = page.locator(".alarms li")
    expect(lines).to_contain_text(FAILING, use_inner_text=True)
    expect(lines).to_have_count(len(FAILING))
    verdict = "Attention. 2 services and 1 node are critical. 1 service and 1 node have warnings."
    expect(page.locator("#verdict")).to_contain_text(verdict)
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


def test_different_checks_with_one_output_are_different_causes(site: BrowserTab, agent: AgentProcess) -> None:
    names = ("backup", "queue")
    for node, failing in zip("ab", names, strict=True):
        checks = [check(name, "critical" if name == failing else "passing", "TTL expired") for name in names]
        register(agent, node, {"ID": "jobs", "Service": "jobs"}, *checks)
    expect(site.open("dc1/overview").locator(".alarms .cause")).to_have_text([f"{name}: TTL expired" for name in names])


def test_maintenance_is_no_alarm_and_hides_no_failure(site: BrowserTab, agent: AgentProcess) -> None:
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
    expect(page.locator(".alarms li")).to_contain_text(["on a (in maintenance) disk is full"], use_inner_text=True)
    call_api(agent, "PUT", "/v1/agent/maintenance?enable=false")
    expect(page.locator(".planned li")).to_have_count(1)


def test_a_token_that_sees_a_part_is_not_told_that_all_is_well(site: BrowserTab, agent: AgentProcess) -> None:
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
    expect(verdict).to_contain_text("1 service is critical.")


def test_a_node_has_the_state_of_its_own_checks(site: BrowserTab, agent: AgentProcess) -> None:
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


def test_hundreds_that_fail_alike_are_one_line_and_are_read_once(site: BrowserTab, agent: AgentProcess) -> None:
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
    page.get_by_role("link", name="web", exact=True).click()
    first = page.locator(".table-body .table-row").first
    expect(first).to_contain_text("critical", use_inner_text=True)
    assert first.evaluate("(row) => row.scrollHeight <= row.clientHeight && row.scrollWidth <= row.clientWidth")
    page.set_viewport_size(DESKTOP)
    first.get_by_role("link", name="1 tag").click()
    expect(page.get_by_role("list", name="Tags")).to_have_text("long." * 16)
