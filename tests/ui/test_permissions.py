"""The web UI with a limited token, of an agent that takes no writes from here, and of one without access control."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.kit.processes import MANAGEMENT, AgentProcess, Cluster
from tests.support.browser_settings import DESKTOP
from tests.ui.accessibility import violations
from tests.ui.seeding import put, register_service
from tests.ui.site_under_test import BrowserTab
from tests.ui.with_acls import cluster_with_acls, log_in, open_as, token_with, write

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = [pytest.mark.slow, pytest.mark.access_control]

HTML = "<!doctype html><script>window.hacked = 1</script>grüße".encode()
SVG = b'<svg xmlns="http://www.w3.org/2000/svg" onload="window.hacked = 1"/>'
WRITING = ("Create", "Import", "Move", "Delete", "Edit", "Rename", "Duplicate", "Save", "Invalidate session")


def expect_no_write_action(page: Any) -> None:
    for name in WRITING:
        expect(page.get_by_role("button", name=name, exact=True)).to_have_count(0)


def test_ui_is_read_only_when_allow_write_http_from_excludes_the_client(browser: Any, tmp_path: Path) -> None:
    closing = tmp_path / "closing.json"
    closing.write_text("{}")
    with Cluster(tmp_path, size=1, extra=["-ui", f"-config-file={closing}"]) as cluster:
        cluster.start()
        agent = cluster.agents[0]
        put(agent, "app/key", b"value")
        closing.write_text(json.dumps({"http_config": {"allow_write_http_from": ["192.0.2.0/24"]}}))
        agent.restart()
        with BrowserTab(browser, agent.http_url, DESKTOP) as site:
            page = site.open("dc1/kv/app/")
            expect(page.get_by_text("Read-only: This agent takes no changes from this address")).to_be_visible()
            expect(page.get_by_role("link", name="key", exact=True)).to_be_visible()
            expect_no_write_action(page)
            page.get_by_role("link", name="key", exact=True).click()
            expect(page.get_by_label("Value as text")).to_have_text("value")
            expect_no_write_action(page)
            page.keyboard.press("e")
            expect(page.get_by_role("textbox", name="Value of app/key")).to_have_count(0)


@pytest.mark.parametrize("area", ["", "/tokens", "/policies", "/roles", "/auth-methods"])
def test_acl_pages_show_a_notice_when_acls_are_disabled(site: BrowserTab, area: str) -> None:
    page = site.open(f"dc1/acls{area}")
    expect(page.get_by_text("Access control is off in this cluster")).to_be_visible()
    assert "403" not in site.main_text()


@pytest.fixture(scope="module")
def guarded(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AgentProcess]:
    with cluster_with_acls(tmp_path_factory.mktemp("limited"), enable_key_list_policy=True) as cluster:
        cluster.start()
        agent = cluster.agents[0]
        put(agent, "teams/a/app/page", HTML)
        put(agent, "teams/a/app/image.svg", SVG)
        for name in ("web", "db"):
            register_service(agent, name, "passing", ["primary"])
        yield agent
    cluster.assert_no_tracebacks()


@pytest.fixture
def limited(browser: object, guarded: AgentProcess) -> Iterator[BrowserTab]:
    with BrowserTab(browser, guarded.http_url, DESKTOP) as opened:
        yield opened


def rules(*resources: str, level: str = "read") -> str:
    return " ".join(f'{resource} {{ policy = "{level}" }}' for resource in resources)


def test_landing_page_is_chosen_by_the_tokens_permissions(limited: BrowserTab, guarded: AgentProcess) -> None:
    for given, path, seen in (
        (rules('key_prefix "teams/a/app/"', level="list"), "dc1/kv/teams/a/app/", "image.svg"),
        (rules('key_prefix "not/yet/"', level="write"), "dc1/kv/not/yet/", "Create a key here"),
        (rules('key_prefix "teams/a/app/"', 'key_prefix "x/"', level="list"), "dc1/kv", "teams/a/app/"),
        (rules('key "teams/a/app/page"'), "dc1/kv/teams/a/app/page/edit", "window.hacked"),
        (rules('service "web"', 'node "outside"'), "dc1/services", "web"),
        (rules('service "web"'), "dc1/services", "it also needs the permission node:read"),
        (rules('node "outside"'), "dc1/nodes", "10.1.1.1"),
        (rules('node_prefix ""'), "dc1/overview", "docker1"),
        ('acl = "read"', "dc1/acls/tokens", "Anonymous Token"),
        ("", "", "There is nothing here that this token may see"),
    ):
        page = open_as(limited, token_with(guarded, given), "")
        expect(page.locator("main"), given).to_contain_text(seen)
        assert limited.path == path, given


def test_login_redirects_to_a_permitted_page_but_an_explicit_url_is_not_redirected(
    limited: BrowserTab, guarded: AgentProcess
) -> None:
    keys = token_with(guarded, rules('key_prefix "teams/a/app/"', level="list"))
    folder = f"{limited.base}/ui/dc1/kv/teams/a/app/"
    page = limited.open("")
    expect(page.get_by_text("This cluster needs a token")).to_be_visible()
    assert violations(page) == []
    log_in(page, keys)
    expect(page).to_have_url(folder)
    log_in(page, MANAGEMENT)
    expect(page).to_have_url(f"{limited.base}/ui/dc1/overview")
    page.reload()
    expect(page.get_by_role("button", name="Logged in")).to_be_visible()
    log_in(page, keys)
    expect(page).to_have_url(folder)
    limited.open("dc1/acls/tokens")
    expect(page.get_by_text("This needs the permission acl:read")).to_be_visible()
    page.get_by_role("link", name="Go to what you may see").click()
    expect(page).to_have_url(folder)


@pytest.mark.parametrize(("key", "value"), [("page", HTML), ("image.svg", SVG)], ids=["html", "svg"])
def test_raw_value_opens_as_plain_text_without_the_token_in_any_url(
    limited: BrowserTab, key: str, value: bytes
) -> None:
    urls: list[str] = []
    limited.context.on("request", lambda request: urls.append(request.url))
    page = open_as(limited, MANAGEMENT, f"dc1/kv/teams/a/app/{key}/edit")
    with limited.context.expect_page() as opened:
        page.get_by_role("link", name="Raw value").click()
    expect(opened.value.locator("pre")).to_have_text(value.decode())
    assert opened.value.evaluate("[document.contentType, window.hacked]") == ["text/plain", None]
    assert [url for url in (*urls, opened.value.url) if MANAGEMENT in url] == []


def test_the_search_finds_what_the_token_may_see_and_no_secrets(limited: BrowserTab, guarded: AgentProcess) -> None:
    write(guarded, "acl/policy", {"Name": "annas-policy"})
    write(guarded, "acl/role", {"Name": "editors", "Description": "Anna and others"})
    anna = write(guarded, "acl/token", {"Description": "Anna"})
    page = open_as(limited, MANAGEMENT, "dc1/search?q=anna")
    field, rows = page.get_by_role("searchbox"), page.locator("[data-row]")
    expect(rows).to_have_text(["Anna", "annas-policy", "editors"])
    assert anna["SecretID"] not in page.content()
    field.fill(anna["AccessorID"][:13])
    expect(rows).to_have_text(["Anna"])
    field.fill(anna["SecretID"][:13])
    expect(rows).to_have_count(0)

    token = token_with(guarded, rules('service "web"', 'node "outside"') + rules(' key_prefix ""', level="list"))
    open_as(limited, token, "dc1/search?q=primary")
    expect(page.get_by_role("heading", level=2)).to_have_text(["1 service", "1 instance"])
    expect(rows).to_have_text(["web", "web"])
    field.fill("anna")
    expect(page.get_by_text("node or session that you may see matches “anna”")).to_be_visible()
    expect(page.get_by_text("No key matches “anna”")).to_be_visible()
    expect(rows).to_have_count(0)
    assert limited.failed == []
