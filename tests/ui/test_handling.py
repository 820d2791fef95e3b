"""What hands expect: where typing goes, what a click beside a link does, what is copied, what can be undone later."""

from typing import Any

import pytest

import pyconsul
from tests.kit.processes import Cluster, call_api
from tests.ui.seeding import get, put, put_many, session
from tests.ui.site_under_test import BrowserTab

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = pytest.mark.slow


def test_delete_dialog_focuses_its_confirmation_field_or_the_cancel_button(site: BrowserTab, seeded: Cluster) -> None:
    agent = seeded.agents[0]
    put_many(agent, [{"Verb": "set", "Key": f"typed/{number}", "Value": ""} for number in range(30)])
    put(agent, "typed-alone", b"1")
    page = site.open("dc1/kv/typed-alone/edit")
    page.get_by_role("button", name="Delete", exact=True).click()
    expect(page.get_by_role("dialog").get_by_role("button", name="Cancel")).to_be_focused()
    page.keyboard.press("Enter")
    expect(page.get_by_role("dialog")).to_have_count(0)
    assert get(agent, "typed-alone") is not None
    site.open("dc1/kv/typed/")
    page.get_by_role("button", name="Delete", exact=True).click()
    expect(page.get_by_label("Type typed to confirm")).to_be_focused()  # though it appears after the dialog
    page.keyboard.press("Enter")
    page.keyboard.type("typed")
    assert len(call_api(agent, "GET", "/v1/kv/typed/?keys")) == 30
    page.keyboard.press("Enter")
    expect(page.get_by_text("Deleted 30 keys")).to_be_visible()
    call_api(agent, "DELETE", "/v1/kv/typed-alone")


def test_key_deletion_can_be_undone_from_the_overview_after_its_toast_is_dismissed(
    site: BrowserTab, seeded: Cluster
) -> None:
    agent = seeded.agents[0]
    put(agent, "undone/later", b"kept")
    page = site.open("dc1/kv/undone/later/edit")
    page.get_by_role("button", name="Delete", exact=True).click()
    page.get_by_role("dialog").get_by_role("button", name="Delete", exact=True).click()
    page.get_by_role("button", name="Dismiss").click()
    page.get_by_role("link", name="Overview").click()
    seen = page.locator(".feed")
    expect(seen).to_contain_text("Deleted undone/later")
    seen.get_by_role("button", name="Undo").click()
    expect(seen).to_contain_text("Restored undone/later")
    expect(seen.get_by_role("button", name="Undo")).to_have_count(0)
    assert get(agent, "undone/later")["Value"] == b"kept"  # type: ignore[index]
    call_api(agent, "DELETE", "/v1/kv/undone/later")


def test_clicking_a_table_row_follows_the_link_of_its_name(site: BrowserTab) -> None:
    page = site.open("dc1/services")
    row = page.get_by_role("table", name="Services").get_by_role("row").filter(has_text="web")
    row.get_by_role("button", name="blue").click()  # which has a task of its own
    expect(page.get_by_text("1 of 4")).to_be_visible()
    with page.context.expect_page() as opened:
        row.get_by_role("cell").nth(1).click(modifiers=["Control"])
    opened.value.close()
    row.get_by_role("cell").nth(1).click()
    expect(page).to_have_url(f"{site.base}/ui/dc1/services/web/instances")


def test_search_returns_only_keys_that_match_all_terms(site: BrowserTab, seeded: Cluster) -> None:
    agent = seeded.agents[0]
    put(agent, "prod/billing/dsn", b"postgres://db")
    put(agent, "test/billing/dsn", b"postgres://db")
    page = site.open("dc1/search")
    expect(page.get_by_role("searchbox")).to_be_focused()
    page.keyboard.type("prod dsn")
    keys = page.get_by_role("table", name="Matching keys").locator("[data-row]")
    expect(keys).to_have_text(["prod/billing/dsn"])
    page.get_by_role("checkbox", name="in values too").check()
    page.get_by_role("searchbox").fill("billing postgres -test")
    expect(keys).to_have_text(["prod/billing/dsn"])
    expect(page.get_by_role("table", name="Matching keys")).to_contain_text("postgres://db")
    for name in ("prod", "test"):
        call_api(agent, "DELETE", f"/v1/kv/{name}/?recurse")


def test_key_can_be_copied_as_a_cli_command_and_as_working_python_code(site: BrowserTab, seeded: Cluster) -> None:
    site.context.grant_permissions(["clipboard-read", "clipboard-write"])
    page = site.open("dc1/kv/app/motd/edit")
    page.get_by_role("button", name="Copy as command").click()
    expect(page.get_by_text("Copied the command")).to_be_visible()
    url = seeded.agents[0].http_url
    assert page.evaluate("navigator.clipboard.readText()") == f"pyconsul kv get -http-addr={url} 'app/motd'"
    page.get_by_role("button", name="Copy as Python").click()
    expect(page.get_by_text("Copied the Python code")).to_be_visible()
    code = page.evaluate("navigator.clipboard.readText()")
    names: dict[str, Any] = {"pyconsul": pyconsul}
    exec(code, names)
    entry = get(seeded.agents[0], "app/motd")
    assert entry is not None and names["value"] == entry["Value"]


def test_editor_line_numbers_stay_aligned_when_a_line_wraps(site: BrowserTab) -> None:
    """Also below a line that is wrapped: the numbers stand beside a copy of the text, which must be as high."""
    page = site.open("dc1/kv/app/motd/edit")
    page.get_by_role("button", name="Edit", exact=True).click()
    field = page.get_by_role("textbox", name="Value of app/motd")
    field.fill("first\n" + "long  words " * 100 + "\n\n\tlast")
    lines = page.locator(".code-field pre > span")
    expect(lines).to_have_count(4)
    heights = page.evaluate(
        """() => {
            const [copy, field] = document.querySelectorAll('.code-sheet > *');
            field.style.height = '0';
            const needed = field.scrollHeight;
            field.style.height = '';
            copy.style.minHeight = '0';
            return [copy.scrollHeight, needed];
        }"""
    )
    assert heights[0] == heights[1] > 150


def test_short_lists_have_no_filter_box_and_session_ttls_are_human_readable(site: BrowserTab, seeded: Cluster) -> None:
    agent = seeded.agents[0]
    held = session(agent, ttl="3600s", name="an hour")
    page = site.open("dc1/sessions")
    row = page.get_by_role("row").filter(has_text="an hour")
    expect(row.get_by_role("cell", name="1 h", exact=True)).to_be_visible()
    expect(page.get_by_role("searchbox", name="Filter sessions")).to_be_visible()
    call_api(agent, "PUT", f"/v1/session/destroy/{held}")
    site.open("dc1/nodes/docker1/health-checks")
    expect(page.locator(".checks .card")).to_have_count(1)
    expect(page.get_by_role("searchbox")).to_have_count(0)
