"""A cluster that denies by default, tokens for it, and logging in with them."""

import re
import uuid
from pathlib import Path
from typing import Any

from tests.kit.processes import MANAGEMENT, AgentProcess, Cluster, acl_flags, call_api, new_token
from tests.ui.site_under_test import BrowserTab

STORED = "JSON.stringify([{ ...localStorage }, { ...sessionStorage }, history.state])"
"""A script that gives all that the browser has stored for a tab."""


def cluster_with_acls(folder: Path, *flags: str, **acl: Any) -> Cluster:
    """One server, not started. The requests of tests carry ``MANAGEMENT``."""
    return Cluster(folder, size=1, extra=["-ui", *acl_flags(**acl), *flags], token=MANAGEMENT)


def write(agent: AgentProcess, path: str, body: Any = None) -> Any:
    return call_api(agent, "PUT", f"/v1/{path}", body)


def token_with(agent: AgentProcess, rules: str, **policy: Any) -> str:
    """The secret of a new token."""
    return new_token(agent, f"p{uuid.uuid4().hex}", rules, **policy)


def open_as(site: BrowserTab, secret: str, path: str) -> Any:
    """Opens a page as if somebody had logged in with the token in this tab."""
    if not site.page.url.startswith(site.base):
        site.page.goto(f"{site.base}/ui/licenses.txt")
    site.page.evaluate("secret => sessionStorage.setItem('pyconsul:token', secret)", secret)
    return site.open(path)


def log_in(page: Any, secret: str, *, keep: bool = False) -> None:
    """Through the dialog, also in place of another token."""
    page.locator("#account").click()
    dialog = page.get_by_role("dialog")
    if dialog.get_by_role("heading").inner_text() == "Logged in":
        dialog.get_by_role("button", name="Use another token").click()
    dialog.get_by_label("Secret ID").fill(secret)
    dialog.get_by_label("Keep it in this browser").set_checked(keep)
    dialog.get_by_label("Secret ID").press("Enter")
    dialog.wait_for(state="detached")
    page.locator(".toast", has_text=re.compile("Logged in|The token is set")).last.wait_for()


def log_out(page: Any) -> None:
    page.locator("#account").click()
    page.get_by_role("dialog").get_by_role("button", name="Log out").click()
    page.get_by_text("Logged out").wait_for()


def another_tab(site: BrowserTab, path: str = "settings") -> Any:
    tab = site.context.new_page()
    tab.goto(f"{site.base}/ui/{path}")
    return tab
