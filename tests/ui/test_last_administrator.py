"""The only administrator cannot lock everybody out, and one of several can step down."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.kit.processes import MANAGEMENT, AgentProcess, call_api
from tests.ui.with_acls import cluster_with_acls, open_as, token_with, write

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = [pytest.mark.slow, pytest.mark.access_control]

REFUSED = "this would leave no token that may change tokens and policies"


@pytest.fixture
def agent(tmp_path: Path) -> Iterator[AgentProcess]:
    with cluster_with_acls(tmp_path) as cluster:
        cluster.start()
        yield cluster.agents[0]
    cluster.assert_no_tracebacks()


def own_id(agent: AgentProcess) -> str:
    return call_api(agent, "GET", "/v1/acl/token/self")["AccessorID"]


def save(page: Any) -> None:
    page.get_by_role("button", name="Save", exact=True).click()


def remove_and_save(page: Any, name: str) -> None:
    page.get_by_title(f"Take {name} away").click()
    save(page)


@pytest.mark.parametrize("rules", ['acl = "write"', '{"acl": "write"}'], ids=["HCL", "JSON"])
def test_an_administrator_can_step_down_only_when_there_is_another(tab, agent, rules):
    token_with(agent, 'acl = "read" # acl = "write"')
    token_with(agent, 'acl = "write"', Datacenters=["dc2"])
    page = open_as(tab, MANAGEMENT, f"dc1/acls/tokens/{own_id(agent)}")
    remove_and_save(page, "global-management")
    expect(page.locator("form").get_by_role("alert")).to_contain_text(REFUSED)
    assert tab.writes == []
    token_with(agent, rules)
    save(page)
    expect(page.get_by_text("Saved", exact=True)).to_be_visible()


def test_the_only_administrator_cannot_lose_the_permission_through_a_role_or_policy(tab, agent):
    policy = write(agent, "acl/policy", {"Name": "admin", "Rules": 'acl = "write"'})
    harmless = write(agent, "acl/policy", {"Name": "harmless"})
    role = write(agent, "acl/role", {"Name": "admins", "Policies": [{"Name": "admin"}, {"Name": "harmless"}]})
    write(agent, f"acl/token/{own_id(agent)}", {"Roles": [{"Name": "admins"}]})
    tab.page.on("dialog", lambda question: question.accept())

    page = open_as(tab, MANAGEMENT, f"dc1/acls/roles/{role['ID']}")
    remove_and_save(page, "admin")
    expect(page.locator("form").get_by_role("alert")).to_contain_text(REFUSED)
    for record, rules in ((policy, 'acl = "read"'), (harmless, 'acl = "deny"')):
        tab.open(f"dc1/acls/policies/{record['ID']}").get_by_role("textbox", name="Rules").fill(rules)
        save(page)
        expect(page.locator("form").get_by_role("alert")).to_contain_text(REFUSED)
    for path in (f"roles/{role['ID']}", f"policies/{policy['ID']}"):
        tab.open(f"dc1/acls/{path}").get_by_role("button", name="Delete").click()
        page.get_by_role("dialog").get_by_role("button", name="Delete").click()
        expect(page.get_by_role("dialog")).to_contain_text(REFUSED)
    assert tab.writes == []

    tab.open(f"dc1/acls/policies/{policy['ID']}").get_by_label("Name").fill("renamed")
    save(page)
    expect(page.get_by_text("Saved", exact=True)).to_be_visible()


def test_an_administrator_that_expires_does_not_stand_in_for_the_last_one_that_does_not(tab, agent):
    expiring = write(agent, "acl/token", {"Policies": [{"Name": "global-management"}], "ExpirationTTL": "1h"})
    page = open_as(tab, expiring["SecretID"], f"dc1/acls/tokens/{own_id(agent)}")
    page.get_by_role("button", name="Delete").click()
    page.get_by_role("dialog").get_by_role("button", name="Delete").click()
    expect(page.get_by_role("dialog")).to_contain_text(REFUSED)
    assert tab.writes == []

    tab.open(f"dc1/acls/tokens/{expiring['AccessorID']}")
    remove_and_save(page, "global-management")
    expect(page.get_by_text("Saved", exact=True)).to_be_visible()


@pytest.mark.parametrize(
    ("rules", "message"),
    [('acl = "Write"', REFUSED), ('acl = "write"\nkey "a" { policy = "read"', "Line 2: This block is not closed")],
    ids=["capital letter", "missing brace"],
)
def test_the_only_administrator_is_told_why_its_own_rules_cannot_be_saved(tab, agent, rules, message):
    policy = write(agent, "acl/policy", {"Name": "admin", "Rules": 'acl = "write"'})
    write(agent, f"acl/token/{own_id(agent)}", {"Policies": [{"Name": "admin"}]})
    page = open_as(tab, MANAGEMENT, f"dc1/acls/policies/{policy['ID']}")
    page.get_by_role("textbox", name="Rules").fill(rules)
    save(page)
    expect(page.locator("form").get_by_role("alert")).to_contain_text(message)
    assert tab.writes == []
