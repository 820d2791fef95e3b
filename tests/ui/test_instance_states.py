"""Menus, typed filters, counts and links agree with the API's own filters, on a random catalog."""

import random
from collections.abc import Iterator
from itertools import product
from typing import Any
from urllib.parse import quote

import pytest

from tests.kit.processes import AgentProcess, Cluster, call_api
from tests.ui.seeding import check, maintenance, register
from tests.ui.site_under_test import BrowserTab
from tests.ui.with_acls import write

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = pytest.mark.slow

SERVICES = [f"s{number}" for number in range(30)]
NODES = [f"n{number}" for number in range(1, 13)]
STATUSES = ["passing"] * 6 + ["warning", "critical", "degraded"]
"""The catalog takes any text, and an unknown status counts as a warning."""

IS_MAINTENANCE = '"^_(node|service)_maintenance"'
FAILING_CHECKS = {
    "critical": f'Status == "critical" and CheckID not matches {IS_MAINTENANCE}',
    "warning": 'Status != "passing" and Status != "critical"',
    "maintenance": f"CheckID matches {IS_MAINTENANCE}",
}
TERMS = {
    "": "",
    "node:n1": 'Node.Node == "n1"',
    "tag:prod": '"prod" in Service.Tags',
    "meta.env:canary": 'Service.Meta.env == "canary" or Node.Meta.env == "canary"',
    "tag:prod meta.env:live": '"prod" in Service.Tags and (Service.Meta.env == "live" or Node.Meta.env == "live")',
}
"""What is typed, and the API's filter for it."""

Instance = tuple[str, str, str]
"""Its service, node and ID."""


@pytest.fixture(scope="module")
def agent(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AgentProcess]:
    chance = random.Random(7)
    with Cluster(tmp_path_factory.mktemp("states"), size=1, extra=["-ui"]) as cluster:
        cluster.start()
        agent = cluster.agents[0]
        for service in SERVICES:
            for number in range(20 if service == "s0" else chance.randint(1, 4)):
                name, env = f"{service}-{number}", chance.choice(["live", "canary", "test"])
                checks = [check(f"{name}-{at}", chance.choice(STATUSES)) for at in range(chance.randint(0, 3))]
                checks += [maintenance("", name)] * (chance.random() < 0.2)
                tags = [chance.choice(["prod", "preprod"])]
                instance = {"Service": service, "ID": name, "Tags": tags, "Meta": {"env": env}}
                register(agent, chance.choice(NODES), instance, *checks)
        of_nodes = {"n2": [check("a", "warning"), check("b", "critical")], "n3": [check("a", "warning")]}
        of_nodes |= {"n4": [maintenance("")], "n5": [check("a")]}
        for node in NODES:
            meta = {"env": "canary" if node == "n6" else "other"}
            fields = {"Address": f"192.0.2.{node[1:]}", "NodeMeta": meta, "Checks": of_nodes.get(node, [])}
            write(agent, "catalog/register", {"Node": node, **fields})
        yield agent
    cluster.assert_no_tracebacks()


def instances(agent: AgentProcess, query: str) -> set[Instance]:
    found = (each for name in SERVICES for each in call_api(agent, "GET", f"/v1/health/service/{name}?{query}"))
    return {(each["Service"]["Service"], each["Node"]["Node"], each["Service"]["ID"]) for each in found}


@pytest.fixture(scope="module")
def by_state(agent: AgentProcess) -> dict[str, set[Instance]]:
    """The instances that have each state, by the API."""
    everything, unchecked = instances(agent, ""), instances(agent, f"filter={quote('Checks is empty')}")
    found = {"passing": instances(agent, "passing") - unchecked, "empty": unchecked}
    for state, expression in FAILING_CHECKS.items():
        checks = call_api(agent, "GET", f"/v1/health/state/any?filter={quote(expression)}")
        places = {(each["Node"], each["ServiceID"]) for each in checks}
        found[state] = {each for each in everything if places & {(each[1], ""), each[1:]}}
    assert all(found.values()) and found["critical"] & found["warning"] and found["critical"] & found["maintenance"]
    return found


def expect_rows(page: Any, names: set[str]) -> None:
    """The rows may have any order. That of the server's own service is ignored."""
    listed = "[...document.querySelectorAll('[data-row]')].map((each) => each.textContent)"
    page.wait_for_selector(".table, .empty")
    assert set(page.evaluate(listed)) - {"consul"} == names, page.url


@pytest.mark.parametrize("typed", TERMS)
def test_menus_and_typed_filters_list_what_the_api_finds(
    tab: BrowserTab, agent: AgentProcess, by_state: dict[str, set[Instance]], typed: str
) -> None:
    selected = instances(agent, f"filter={quote(TERMS[typed])}")
    failing = {service for service, _, _ in selected & (by_state["critical"] | by_state["warning"])}
    for states, by_menu in product([*by_state, "critical,warning"], (True, False)):
        fitting = selected & set().union(*(by_state[state] for state in states.split(",")))
        query = f"status={states}&filter={quote(typed)}" if by_menu else f"filter={quote(f'{typed} status:{states}')}"
        services = {service for service, _, _ in fitting} - (failing if states == "passing" else set())
        expect_rows(tab.open(f"dc1/services?{query}"), services)
        expect_rows(tab.open(f"dc1/services/s0/instances?{query}"), {each[2] for each in fitting if each[0] == "s0"})


def test_an_excluded_state_hides_each_service_that_has_it(tab: BrowserTab, by_state: dict[str, set[Instance]]) -> None:
    critical = {service for service, _, _ in by_state["critical"]}
    expect_rows(tab.open("dc1/services?filter=-status:critical"), set(SERVICES) - critical)


@pytest.mark.parametrize(
    ("query", "found"),
    [("filter=address:192.0.2.1", {"n1"}), ("filter=node:n1", {"n1"}), ("status=warning", {"n2", "n3"})],
)
def test_nodes_are_found_by_whole_values_and_by_each_state(tab: BrowserTab, query: str, found: set[str]) -> None:
    expect_rows(tab.open(f"dc1/nodes?{query}"), found)


def test_the_overview_counts_what_the_api_finds(tab: BrowserTab, by_state: dict[str, set[Instance]]) -> None:
    critical, warning, planned = (len(by_state[state]) for state in FAILING_CHECKS)
    figure = tab.open("dc1/overview").locator(".figure").filter(has_text="Instances")
    expect(figure).to_contain_text(f"{critical} critical, {warning} warning, {planned} in maintenance")


def test_each_link_of_the_overview_leads_to_the_instances_that_its_line_counts(tab: BrowserTab) -> None:
    page = tab.open("dc1/overview")
    page.get_by_role("region", name="Failing checks").get_by_role("button", name="Show all").click()
    links = page.locator(".causes li:has(.subject[href*='/services/'][href*='status='])").evaluate_all(
        "(lines) => lines.map((line) => [line.querySelector('.subject').href, line.querySelector('.hint').textContent])"
    )
    assert any("status=warning" in link for link, _ in links)
    for link, text in links:
        page.goto(link)
        page.wait_for_selector(".table, .empty")
        assert page.locator("[data-row]").count() >= int(text.split()[0]), link


def test_the_status_menu_has_the_words_of_the_rows(tab: BrowserTab) -> None:
    page = tab.open("dc1/services")
    page.locator("summary").filter(has_text="Status").click()
    page.get_by_label("none", exact=True).check()
    expect(page.get_by_role("group", name="Active filters")).to_contain_text("Status: none")
