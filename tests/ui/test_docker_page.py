"""The Docker page with more than one network, with what is wrong in them, and by keyboard alone."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.kit.processes import Cluster, call_api
from tests.support.browser_settings import DESKTOP
from tests.ui.accessibility import violations
from tests.ui.seeding import DN, ENGINES, put, register_engine, session
from tests.ui.site_under_test import BrowserTab

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = pytest.mark.slow

SUBNET = {"subnet": "10.7.0.0/16", "gateway": "10.7.0.1"}
SECOND = "b2" * 32
BROKEN = "c3" * 32
ENDPOINT = f"{DN}endpoint/{SECOND}/{'dd' * 32}/"


@pytest.fixture
def second_network(seeded: Cluster) -> Iterator[Cluster]:
    """A network whose counter is wrong, with one endpoint whose engine is not registered."""
    pool = json.dumps({"AddressSpace": "GlobalDefault", "Gateway": "10.0.1.1/24", "Pool": "10.0.1.0/24"})
    subnet = {"SubnetIP": "10.0.1.0/24", "GwIP": "10.0.1.1/24", "Vni": 257}
    values = {
        f"{DN}network/{SECOND}/": {"id": SECOND, "name": "back", "networkType": "overlay", "ipamV4Info": f"[{pool}]"},
        f"{DN}overlay/network/{SECOND}/": {"mtu": 0, "secure": True, "subnets": [subnet]},
        f"{DN}endpoint_count/{SECOND}/": {"Count": 2},
        ENDPOINT: {"name": "old_db", "ep_iface": {"addr": "10.0.1.2/24"}, "locator": "192.168.10.99"},
    }
    agent = seeded.agents[0]
    for key, value in values.items():
        put(agent, key, json.dumps(value).encode())
    yield seeded
    for key in values:
        call_api(agent, "DELETE", f"/v1/kv/{key}")


def test_docker_page_lists_networks_and_endpoints_and_flags_inconsistencies(
    site: BrowserTab, second_network: Cluster
) -> None:
    agent = second_network.agents[0]
    page = site.open("dc1/docker")
    engines, networks = page.get_by_role("table", name="Engines"), page.get_by_role("table", name="Networks")
    endpoints = page.get_by_role("table", name="Endpoints")
    expect(engines.get_by_role("row")).to_have_count(4)
    expect(networks.get_by_role("row")).to_have_count(3)
    expect(endpoints.get_by_role("row")).to_have_count(5)
    back = networks.get_by_role("row").filter(has_text="back")
    for text in ("10.0.1.0/24", "10.0.1.1/24", "257", "encrypted"):
        expect(back).to_contain_text(text)
    stale = endpoints.get_by_role("row").filter(has_text="old_db")
    for text in ("10.0.1.2", "192.168.10.99", "its engine is not registered"):
        expect(stale).to_contain_text(text)
    damage = "Network back has 1 endpoint, but Docker counts 2"
    expect(page.get_by_role("region", name="Damaged")).to_contain_text(damage)
    # A value that is no JSON is a problem of its row alone, and can be read.
    put(agent, f"{DN}network/{BROKEN}/", b"no json at all")
    expect(networks.get_by_role("row")).to_have_count(4)
    expect(endpoints.get_by_role("row")).to_have_count(5)
    networks.get_by_role("row").filter(has_text=BROKEN[:6]).get_by_role("link").first.click()
    page.get_by_role("button", name="Show JSON").click()
    expect(page.locator("main")).to_contain_text("no json at all")
    call_api(agent, "DELETE", f"/v1/kv/{DN}network/{BROKEN}/")


def test_overview_engine_count_drops_when_an_engines_session_is_destroyed(site: BrowserTab, seeded: Cluster) -> None:
    agent = seeded.agents[0]
    held_by = register_engine(agent, "10.9.9.8:2375")
    page = site.open("dc1/overview")
    expect(page.locator("main")).to_contain_text("4 engines")
    call_api(agent, "PUT", f"/v1/session/destroy/{held_by}")
    expect(page.locator("main")).to_contain_text("3 of 3 engines")


# Nothing has the focus after the last stop, nor when what had it was drawn away by a change in the store. The page as a
# whole has it after a dialog whose button is gone; Tab does not stop there.
FOCUS_IS_SEEN = """() => {
    const focused = document.activeElement;
    const outlined = (element) => getComputedStyle(element).outlineStyle !== "none";
    return focused === document.body || focused.id === "main" || outlined(focused) || outlined(focused.parentElement);
}"""


def focus_by_tab(page: Any, target: Any) -> None:
    """Walks with Tab until the target has the focus; every stop on the way can be seen."""
    for _ in range(120):
        page.keyboard.press("Tab")
        assert page.evaluate(FOCUS_IS_SEEN), "the focus cannot be seen"
        if target.evaluate("(each) => each === document.activeElement"):
            return
    raise AssertionError("Tab does not lead there")


def test_docker_pages_are_usable_with_the_keyboard_alone(site: BrowserTab, second_network: Cluster) -> None:
    page = site.open("dc1/overview")
    expect(page.locator("#verdict")).to_be_visible()
    page.keyboard.press("g")
    page.keyboard.press("d")
    expect(page.get_by_role("link", name=ENGINES[0], exact=True)).to_be_visible()
    page.keyboard.press("j")
    expect(page.get_by_role("link", name=ENGINES[0], exact=True)).to_be_focused()
    page.keyboard.press("Enter")
    expect(page.locator("h1")).to_contain_text(ENGINES[0])
    focus_by_tab(page, page.get_by_role("navigation", name="Path").get_by_role("link", name="Docker"))
    page.keyboard.press("Enter")
    expect(page.get_by_role("table", name="Networks")).to_be_visible()
    focus_by_tab(page, page.get_by_role("link", name="back", exact=True).first)
    page.keyboard.press("Enter")
    expect(page.locator("h1")).to_contain_text("back")
    focus_by_tab(page, page.get_by_role("button", name="Show JSON"))
    page.keyboard.press("Enter")
    expect(page.get_by_label("Value as JSON")).to_be_visible()
    cure = page.get_by_role("button", name="Look at the cure")
    expect(cure).to_be_visible()
    focus_by_tab(page, cure)
    page.keyboard.press("Enter")
    focus_by_tab(page, page.get_by_role("dialog").get_by_role("button", name="Make this change"))
    page.keyboard.press("Enter")
    expect(page.get_by_text("Cured: Network back has 1 endpoint")).to_be_visible()
    focus_by_tab(page, page.get_by_role("button", name="Copy the command"))
    page.keyboard.press("Enter")
    expect(page.get_by_text("Copied the command")).to_be_visible()


def test_focus_moved_by_tab_right_after_navigation_is_not_reset_by_the_next_frame(site: BrowserTab) -> None:
    page = site.open("dc1/docker")
    link = page.get_by_role("link", name=ENGINES[0], exact=True)
    expect(link).to_be_visible()
    page.evaluate("""() => {
        const soon = window.requestAnimationFrame.bind(window);
        window.late = [];
        window.requestAnimationFrame = (draw) => window.late.push(draw);
        window.catchUp = () => { window.requestAnimationFrame = soon; window.late.forEach((draw) => draw(0)); };
    }""")
    link.press("Enter")
    expect(page.locator("h1")).to_contain_text(ENGINES[0])
    page.keyboard.press("Tab")
    page.evaluate("window.catchUp()")
    expect(page.get_by_role("navigation", name="Path").get_by_role("link").first).to_be_focused()


def test_docker_page_lists_plugin_networks_and_warns_of_unreachable_hosts(browser: Any, tmp_path: Path) -> None:
    with Cluster(tmp_path, size=1, extra=["-ui"]) as cluster:
        cluster.start()
        agent = cluster.agents[0]
        options = {"encrypted": "", "com.docker.network.driver.mtu": "1400"}
        networks = {
            "networks": [
                {"vni": 7340032, "name": "shop", **SUBNET, "subnet6": "fd07::/64", "maker": "h1"},
                {"vni": 7340033, "name": "vault", **SUBNET, "maker": "h1", "options": options},
                {"vni": 7340034, "name": "works", **SUBNET, "maker": "h1", "internal": True},
            ],
        }
        web = {"host": "h1", "container": "ab" * 32, "names": ["web"]}
        put(agent, "docker-network/networks", json.dumps(networks).encode())
        put(
            agent,
            "docker-network/endpoints/7340032",
            json.dumps({"by_address": {"10.7.0.2": web, "fd07::2": web}}).encode(),
        )
        for name, reaches in (("h1", ["h2", "h4"]), ("h2", []), ("h3", []), ("h4", [])):
            held = f"?acquire={session(agent)}" if name in ("h1", "h2") else ""
            host = {"address": f"192.0.2.{name[1]}", "reaches": reaches, "broken_paths": [{"address": "192.0.2.2"}]}
            put(agent, f"docker-network/hosts/{name}", json.dumps(host).encode(), held)
        with BrowserTab(browser, agent.http_url, DESKTOP) as site:
            page = site.open("dc1/docker")
            expect(page.get_by_role("table", name="Networks by the plugin")).to_contain_text("10.7.0.0/16fd07::/64")
            expect(
                page.get_by_role("table", name="Networks by the plugin").get_by_text("1", exact=True)
            ).to_be_visible()
            rows = page.get_by_role("table", name="Networks by the plugin").get_by_role("row")
            expect(rows).to_contain_text(
                [
                    "EndpointsSettings",
                    "1not encrypted, not internal, MTU auto",
                    "0encrypted, not internal, MTU 1400",
                    "0not encrypted, internal, MTU auto",
                ]
            )
            expect(page.get_by_role("table", name="Endpoints by the plugin")).to_contain_text("web")
            expect(page.get_by_text("Packets do not get from h2 to h1 and back")).to_be_visible()
            expect(page.get_by_text("Large or encrypted packets do not get from h1 to h2")).to_be_visible()
            expect(page.get_by_text("h3 is not there")).to_be_visible()
            expect(page.get_by_text("The plugin on h4 has no contact with the servers")).to_be_visible()
            assert violations(page) == []
            page.get_by_role("link", name="Overview").click()
            expect(page.get_by_role("link", name="4 hosts share 3 networks")).to_be_visible()
            assert site.failed == []
