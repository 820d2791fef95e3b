"""Auth methods and binding rules in the web UI, and the locality of tokens."""

from collections.abc import Iterator
from typing import Any

import pytest

from tests.kit.processes import MANAGEMENT, AgentProcess
from tests.support.identity_provider import Issuer
from tests.ui.accessibility import violations
from tests.ui.site_under_test import BrowserTab
from tests.ui.with_acls import cluster_with_acls, open_as, token_with, write

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = [pytest.mark.slow, pytest.mark.access_control]

SECRET = "the-jwt-of-the-service-account"


@pytest.fixture(scope="module")
def agent(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AgentProcess]:
    with cluster_with_acls(tmp_path_factory.mktemp("auth-methods")) as cluster:
        cluster.start()
        agent, issuer = cluster.agents[0], Issuer()
        config = {"Host": f"https://u:{SECRET}@127.0.0.1:1", "CACert": issuer.certificate, "ServiceAccountJWT": SECRET}
        write(agent, "acl/auth-method", {"Name": "pods", "Type": "kubernetes", "Config": config})
        rule = {"AuthMethod": "pods", "BindType": "service", "BindName": "${serviceaccount.name}"}
        write(agent, "acl/binding-rule", {**rule, "Selector": 'serviceaccount.namespace == "shop"'})
        rule = {"AuthMethod": "pods", "BindType": "templated-policy", "BindName": "builtin/node"}
        write(agent, "acl/binding-rule", {**rule, "BindVars": {"Name": "${serviceaccount.name}"}})
        keys = {"JWTValidationPubKeys": [issuer.public], "ClaimMappings": {"sub": "job"}}
        method = {"Name": "ci", "Type": "jwt", "Description": "<b>Builds</b>", "Config": keys}
        write(agent, "acl/auth-method", {**method, "MaxTokenTTL": "90m", "TokenLocality": "global"})
        write(agent, "acl/token", {"Description": "only here", "Local": True})
        yield agent
    cluster.assert_no_tracebacks()


def test_auth_methods_are_shown_with_their_binding_rules_and_without_secrets(tab: BrowserTab) -> None:
    page = open_as(tab, MANAGEMENT, "dc1/acls/auth-methods")
    expect(page.get_by_role("cell")).to_have_text(
        ["ci", "jwt", "<b>Builds</b>", "global", "1 h 30 min", "pods", "kubernetes", "", "local", "unlimited"]
    )
    assert violations(page) == []
    page.get_by_role("link", name="pods").click()
    expect(page.get_by_role("table", name="Binding rules")).to_contain_text('serviceaccount.namespace == "shop"')
    expect(page.get_by_role("table", name="Binding rules")).to_contain_text("builtin/node:${serviceaccount.name}")
    expect(page.locator("main")).to_contain_text("ServiceAccountJWT")
    assert SECRET not in page.content()
    page.get_by_text("PEM").click()
    page.set_viewport_size({"width": 320, "height": 700})
    assert violations(page) == []
    assert page.evaluate("document.documentElement.scrollWidth") <= 320
    tab.open("dc1/acls/auth-methods/ci/binding-rules")  # as in Consul's UI
    expect(page.get_by_text("every login is refused")).to_be_visible()
    expect(page.get_by_text("sub → job")).to_be_visible()


def test_auth_methods_need_the_permission_to_read_acls(tab: BrowserTab, agent: AgentProcess) -> None:
    secret = token_with(agent, 'service_prefix "" { policy = "read" }')
    for path in ("dc1/acls/auth-methods", "dc1/acls/auth-methods/pods"):
        expect(open_as(tab, secret, path).get_by_text("You may not see")).to_be_visible()
    assert tab.failed == []


def test_tokens_are_filtered_by_locality(tab: BrowserTab) -> None:
    table = open_as(tab, MANAGEMENT, "dc1/acls/tokens?kind=local").get_by_role("table")
    expect(table.get_by_role("link")).to_have_text(["only here"])
    expect(table.get_by_role("cell", name="local", exact=True)).to_be_visible()
