"""A cluster that denies by default, tokens for it, and logging in with them."""

from __future__ import annotations

import json
import uuid
from pathlib import Path
from typing import Any

from pyconsul.testing.processes import AgentProcess, Cluster
from tests.ui.seeding import call
from tests.ui.site_under_test import Site

ROOT = "11111111-2222-3333-4444-555555555555"


def cluster_with_acls(folder: Path, *flags: str, **acl: Any) -> Cluster:
    """One server, not started. The requests of tests carry ``ROOT``."""
    file = folder / "acl.json"
    tokens = {"initial_management": ROOT, "agent": ROOT}
    file.write_text(json.dumps({"acl": {"enabled": True, "default_policy": "deny", "tokens": tokens, **acl}}))
    return Cluster(folder, size=1, extra=["-ui", f"-config-file={file}", *flags], token=ROOT)


def write(agent: AgentProcess, path: str, body: Any = None) -> Any:
    return call(agent, "PUT", f"/v1/{path}", b"" if body is None else json.dumps(body).encode())


def token_with(agent: AgentProcess, rules: str, **policy: Any) -> str:
    """The secret of a new token."""
    made = write(agent, "acl/policy", {"Name": f"p{uuid.uuid4().hex}", "Rules": rules, **policy})
    return str(write(agent, "acl/token", {"Policies": [{"ID": made["ID"]}]})["SecretID"])


def open_as(site: Site, secret: str, path: str) -> Any:
    """Opens a page as if somebody had logged in with the token in this tab."""
    if not site.page.url.startswith(site.base):
        site.page.goto(f"{site.base}/ui/licenses.txt")
    site.page.evaluate("secret => sessionStorage.setItem('pyconsul:token', secret)", secret)
    return site.open(path)
