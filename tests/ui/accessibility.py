"""axe-core's rules of WCAG 2.2 A and AA, asked of the page that is open."""

from pathlib import Path
from typing import Any

from tests.ui.node_modules import node_modules
from tests.ui.site_under_test import BrowserTab

RULES = {"type": "tag", "values": ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa"]}
OF_COLOURS = {"type": "rule", "values": ["color-contrast"]}
"""The only one that can differ between colour schemes."""


def violations(page: Any, rules: dict[str, Any] = RULES) -> list[str]:
    if not page.evaluate("'axe' in window"):
        page.evaluate((node_modules() / "axe-core/axe.min.js").read_text())
    found = page.evaluate("(rules) => axe.run({ runOnly: rules, resultTypes: ['violations'] })", rules)
    return [
        f"{each['id']}: {node['target']} {node['failureSummary']}"
        for each in found["violations"]
        for node in each["nodes"]
    ]


def look_at(site: BrowserTab, folder: Path, name: str) -> None:
    """Checks all looks, and leaves their screenshots in the folder."""
    for look in site.looks():
        assert site.page.evaluate("document.documentElement.scrollWidth <= innerWidth"), look
        assert violations(site.page, OF_COLOURS if "dark" in look else RULES) == [], look
        site.page.screenshot(path=folder / f"{name}-{look}.png", full_page=True)
