"""Pictures of every page, light and dark, at a desktop's and a phone's width.

They are written to build/screenshots, which Git ignores, or to the folder that PYCONSUL_SCREENSHOTS names. They are for
people to look at: nothing compares their pixels. Copy one to docs/images only if a page shows it.
"""

import json
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.kit.processes import Cluster, call_api
from tests.support.browser_settings import DESKTOP
from tests.support.paths import ROOT
from tests.ui.seeding import DN, LOCK_FLAGS, put, register_engine, seed_docker, seed_examples
from tests.ui.site_under_test import BrowserTab

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = pytest.mark.slow

BACKEND = "a1" * 32
REMOVED = "b2" * 32
PAGES = {
    "overview": "dc1/overview",
    "docker": "dc1/docker",
    "network": f"dc1/docker/networks/{BACKEND}",
    "folder": "dc1/kv/docker/nodes/",
    "folder-of-many": "dc1/kv/many/",
    "value": "dc1/kv/app/config.json/edit",
    "history": "dc1/kv/app/config.json/edit?view=history",
    "folder-history": "dc1/kv?view=history",
    "deleted": "dc1/kv/app/?deleted=1",
    "locked": "dc1/kv/docker/nodes/192.168.10.80:2375/edit",
    "create": "dc1/kv/app/create",
    "nodes": "dc1/nodes",
    "node": "dc1/nodes/docker1/metadata",
    "sessions": "dc1/sessions",
    "services": "dc1/services",
    "events": "dc1/events",
    "settings": "settings",
}


@pytest.fixture(scope="module")
def shown(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """The usual keys; a network with a wrong count and an endpoint of a lost host; another that was removed halfway."""
    with Cluster(tmp_path_factory.mktemp("pictures"), size=3, extra=["-ui"]) as cluster:
        cluster.start()
        seed_docker(cluster)
        agent = cluster.agents[0]
        put(agent, "app/config.json", b'{"name":"shop","replicas":2,"on":[true,null,1.5e3]}')
        seed_examples(agent)
        for key in ("app/old/dsn", "app/old/workers"):
            put(agent, key, b"8")
        call_api(agent, "DELETE", "/v1/kv/app/old/?recurse")
        register_engine(agent, "192.168.10.83:2375", ttl="30s")
        pool = json.dumps({"AddressSpace": "GlobalDefault", "Gateway": "10.0.1.1/24", "Pool": "10.0.1.0/24"})
        network = {"id": BACKEND, "name": "backend", "networkType": "overlay", "ipamV4Info": f"[{{}},{pool}]"}
        overlay = {
            "mtu": 0,
            "secure": True,
            "subnets": [{"SubnetIP": "10.0.1.0/24", "GwIP": "10.0.1.1/24", "Vni": 257}],
        }
        endpoint = {"name": "old_db", "ep_iface": {"addr": "10.0.1.2/24", "mac": "02:42:0a:00:01:02"}}
        for key, value in (
            (f"network/{BACKEND}/", network),
            (f"overlay/network/{BACKEND}/", overlay),
            (f"endpoint_count/{BACKEND}/", {"Count": 2}),
            (f"network/{REMOVED}/", {**network, "id": REMOVED, "name": "old_net", "inDelete": True}),
            (f"endpoint/{BACKEND}/{'dd' * 32}/", {**endpoint, "locator": "192.168.10.99"}),
        ):
            put(agent, DN + key, json.dumps(value).encode(), f"?flags={LOCK_FLAGS}")
        yield cluster
    cluster.assert_no_tracebacks()


def test_screenshots_of_the_pages_are_saved_in_each_theme_and_width(browser: Any, shown: Cluster) -> None:
    folder = Path(os.environ.get("PYCONSUL_SCREENSHOTS") or ROOT / "build" / "screenshots")
    folder.mkdir(parents=True, exist_ok=True)
    with BrowserTab(browser, shown.agents[0].http_url, DESKTOP) as site:

        def take(name: str, whole: bool = True) -> None:
            for look in site.looks():
                target = folder / f"ui-{name}-{look}.png"
                site.page.screenshot(path=target, full_page=whole)
                assert target.stat().st_size > 5000, name

        for name, path in PAGES.items():
            page = site.open(path)
            expect(page.get_by_text("Loading")).to_have_count(0)
            if name in ("history", "deleted"):
                expect(page.locator("main").get_by_text("by 127.0.0.1").first).to_be_visible()
            if name in ("docker", "network"):
                expect(page.get_by_role("region", name="Damaged")).to_be_visible()
            elif name == "overview":
                expect(page.get_by_text("2 damages").first).to_be_visible()
            if name in ("folder", "folder-of-many"):
                expect(page.locator(".table-body .numeric").first).to_contain_text("B")  # sizes come after names
            take(name, whole=name not in ("folder-of-many", "nodes"))
        page = site.open("dc1/docker")
        page.get_by_role("button", name="Cure all").click()
        take("cure", whole=False)
        page = site.open("dc1/kv/app/motd/edit")
        page.get_by_role("button", name="Edit", exact=True).click()
        page.get_by_role("textbox", name="Value of app/motd").fill("Hello\nall of you\n")
        put(shown.agents[0], "app/motd", b"Good morning\nworld\n")
        expect(page.get_by_text("changed elsewhere while")).to_be_visible()
        page.get_by_role("button", name="Save", exact=True).click()
        expect(page.get_by_role("region", name="Conflict")).to_be_visible()
        take("conflict")
