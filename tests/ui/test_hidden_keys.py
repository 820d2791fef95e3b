"""Keys that a token may not read are not said to be absent."""

from collections.abc import Iterator
from typing import Any

import pytest

from tests.kit.processes import AgentProcess, call_api
from tests.ui.seeding import put
from tests.ui.site_under_test import BrowserTab
from tests.ui.with_acls import cluster_with_acls, open_as, token_with, write

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = pytest.mark.slow

OTHER_KEYS = 'key_prefix "open/" { policy = "write" }'


@pytest.fixture(scope="module")
def agent(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AgentProcess]:
    with cluster_with_acls(tmp_path_factory.mktemp("hidden")) as cluster:
        cluster.start()
        agent = cluster.agents[0]
        for key in ("secret/key", "secret/deleted", "open/key"):
            put(agent, key, b"value")
        call_api(agent, "DELETE", "/v1/kv/secret/deleted")
        yield agent
    cluster.assert_no_tracebacks()


@pytest.mark.parametrize(
    ("path", "text"),
    [
        ("secret/", "There are no keys here that you may see"),
        ("secret/?below=1&q=key", "There are no matching keys that you may see"),
        ("secret/?deleted=1", "There are no deleted keys here that you may see"),
        ("secret/key/edit?view=history", "You may not see the history"),
    ],
)
def test_a_page_of_hidden_keys_says_that_the_token_may_not_see_them(
    tab: BrowserTab, agent: AgentProcess, path: str, text: str
) -> None:
    page = open_as(tab, token_with(agent, OTHER_KEYS), f"dc1/kv/{path}")
    expect(page.get_by_text(text)).to_be_visible()


def test_a_refused_key_appears_once_the_permission_is_granted(tab: BrowserTab, agent: AgentProcess) -> None:
    policy = write(agent, "acl/policy", {"Name": "growing", "Rules": OTHER_KEYS})
    token = write(agent, "acl/token", {"Policies": [{"ID": policy["ID"]}]})
    page = open_as(tab, token["SecretID"], "dc1/kv/secret/key/edit")
    expect(page.get_by_text("You may not see this key")).to_be_visible()
    write(agent, f"acl/policy/{policy['ID']}", {"Name": "growing", "Rules": 'key_prefix "" { policy = "read" }'})
    expect(page.get_by_label("Value as text")).to_have_text("value")


def test_an_export_says_that_it_has_only_the_keys_that_the_token_may_see(tab: BrowserTab, agent: AgentProcess) -> None:
    page = open_as(tab, token_with(agent, OTHER_KEYS), "dc1/kv")
    page.get_by_role("button", name="Export").click()
    expect(page.locator(".toast")).to_contain_text("Exported 1 key that you may see")


def test_a_move_to_a_forbidden_folder_is_reported_as_refused(tab: BrowserTab, agent: AgentProcess) -> None:
    page = open_as(tab, token_with(agent, OTHER_KEYS), "dc1/kv/open/")
    page.get_by_role("button", name="Move", exact=True).click()
    page.get_by_label("To the folder").fill("secret/new/")
    page.keyboard.press("Enter")
    expect(page.get_by_role("dialog").get_by_label("Your token may not")).to_have_text("open/key → secret/new/key")
    assert agent.kv_get("open/key") == b"value"


def test_a_refused_import_lists_its_keys_under_one_reason_and_keeps_its_text(
    tab: BrowserTab, agent: AgentProcess
) -> None:
    text = '[{"key": "secret/a", "value": ""}, {"key": "secret/b", "value": ""}]'
    page = open_as(tab, token_with(agent, OTHER_KEYS), "dc1/kv/open/")
    page.get_by_role("button", name="Import").click()
    page.get_by_label("or its text").fill(text)
    page.get_by_role("button", name="Check").click()
    expect(page.get_by_role("dialog")).to_contain_text("Keys that you may not see count as new")
    page.get_by_role("button", name="Import 2 keys").click()
    report = page.get_by_role("dialog", name="Import 2 keys")
    expect(report.get_by_label("Your token may not")).to_have_text("secret/a secret/b")
    page.keyboard.press("Escape")
    expect(report).to_have_count(0)
    expect(page.get_by_label("or its text")).to_have_value(text)
