"""What a token may not see is not said to be missing, and what it has read ends with it or its permission."""

from collections.abc import Iterator
from typing import Any

import pytest

from tests.kit.processes import AgentProcess, call_api
from tests.ui.seeding import ENGINES, register_engine, register_service
from tests.ui.site_under_test import BrowserTab
from tests.ui.with_acls import cluster_with_acls, open_as, token_with, write

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = [pytest.mark.slow, pytest.mark.access_control]

READS_CATALOG = 'node_prefix "" { policy = "read" } service_prefix "" { policy = "read" }'
UNKNOWN_TOKEN = "The agent does not know the token that this page uses"


@pytest.fixture(scope="module")
def agent(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AgentProcess]:
    with cluster_with_acls(tmp_path_factory.mktemp("hidden")) as cluster:
        cluster.start()
        register_engine(cluster.agents[0], ENGINES[0])
        register_service(cluster.agents[0], "web", "passing", [])
        yield cluster.agents[0]
    cluster.assert_no_tracebacks()


def own_record(agent: AgentProcess, secret: str) -> Any:
    return call_api(agent, "GET", "/v1/acl/token/self", token=secret)


def delete_token(agent: AgentProcess, secret: str) -> None:
    call_api(agent, "DELETE", f"/v1/acl/token/{own_record(agent, secret)['AccessorID']}")


def replace_rules(agent: AgentProcess, secret: str, rules: str) -> None:
    [policy] = own_record(agent, secret)["Policies"]
    write(agent, f"acl/policy/{policy['ID']}", {"Name": policy["Name"], "Rules": rules})


def test_docker_page_names_the_missing_permission_until_it_is_granted(tab: BrowserTab, agent: AgentProcess) -> None:
    secret = token_with(agent, READS_CATALOG)
    page = open_as(tab, secret, "dc1/docker")
    expect(page.get_by_text("This needs the permission key:read on docker/")).to_be_visible()
    expect(page.get_by_text("No Docker engine has registered")).to_have_count(0)
    replace_rules(agent, secret, 'key_prefix "docker/" { policy = "read" }')
    expect(page.get_by_role("table", name="Engines")).to_contain_text(ENGINES[0])


def test_an_open_page_follows_a_permission_that_is_granted_and_revoked(tab: BrowserTab, agent: AgentProcess) -> None:
    secret = token_with(agent, READS_CATALOG)
    page = open_as(tab, secret, "dc1/acls/tokens")
    refusal = page.get_by_text("This needs the permission acl:read")
    expect(refusal).to_be_visible()
    replace_rules(agent, secret, 'acl = "read"')
    expect(page.get_by_text("Anonymous Token")).to_be_visible()
    replace_rules(agent, secret, READS_CATALOG)
    expect(refusal).to_be_visible()
    expect(page.get_by_text("Anonymous Token")).to_have_count(0)


def test_hidden_services_are_not_said_to_be_missing(tab: BrowserTab, agent: AgentProcess) -> None:
    secret = token_with(agent, 'node_prefix "" { policy = "read" }')
    page = open_as(tab, secret, "dc1/services/web/instances")
    expect(page.get_by_text("There is no such service (any more), or you may not see it.")).to_be_visible()
    tab.open("dc1/nodes/outside/service-instances")
    expect(page.get_by_text("There are no services on this node that you may see")).to_be_visible()


@pytest.mark.parametrize("path", ["settings", "dc1/services"], ids=["page_without_data", "paused_page"])
def test_the_end_of_a_token_is_noticed_where_nothing_is_read(tab: BrowserTab, agent: AgentProcess, path: str) -> None:
    secret = token_with(agent, READS_CATALOG)
    page = open_as(tab, secret, path)
    page.get_by_role("button", name="Live").click()
    expect(page.get_by_text("Paused since")).to_be_visible()
    delete_token(agent, secret)
    expect(page.get_by_text(UNKNOWN_TOKEN)).to_be_visible()


def test_search_results_go_when_the_token_ends(tab: BrowserTab, agent: AgentProcess) -> None:
    secret = token_with(agent, READS_CATALOG)
    page = open_as(tab, secret, "dc1/search?q=web")
    expect(page.get_by_role("heading", level=2)).to_have_text(["1 service", "1 instance"])
    delete_token(agent, secret)
    expect(page.get_by_text(UNKNOWN_TOKEN).first).to_be_visible()
    expect(page.locator("[data-row]")).to_have_count(0)
    expect(page.get_by_text("No service")).to_have_count(0)
