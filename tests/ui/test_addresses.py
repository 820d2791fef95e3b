"""Addresses in tables stay on one line where there is room, and do not take the room that names need."""

import json
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from tests.kit.processes import AgentProcess, Cluster, call_api
from tests.support.browser_settings import DESKTOP, PHONE
from tests.ui.seeding import DN, put, register_engine, session
from tests.ui.site_under_test import BrowserTab

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = pytest.mark.slow

IPV4, IPV6 = "192.168.100.180", "2001:db8:85a3::8a2e:370:7334"
SUBNET, SUBNET6, GATEWAY = "192.168.100.128/25", "2001:db8:85a3:1234::/64", "192.168.100.129"
LONG_IPV6 = "2001:db8:85a3:1234:5678:8a2e:370:7334"
HOST_NAME = "orders-db-primary.cluster-c9akciq32xyz.eu-central-1.db.example.com"
NODE, INSTANCE = "prod-worker-eu1-01", "billing-api-7f9c"
TABLES = {
    "services/four": {"Instances of four": [f"{IPV4}:28080"]},
    "services/six": {"Instances of six": [f"[{IPV6}]:8080"]},
    "nodes": {"Nodes": [IPV4, IPV6]},
    "docker": {
        "Engines": [f"{IPV4}:2375"],
        "Networks": [SUBNET],
        "Endpoints": ["192.168.100.200", IPV4],
        "Networks by the plugin": [SUBNET, SUBNET6, GATEWAY],
        "Hosts of the plugin": [IPV6],
        "Endpoints by the plugin": [IPV6],
    },
    "load?by=all": {"Requests": [IPV6]},
}
"""For each page, the addresses that each of its tables shows."""
LINES = """(table, address) => {
    const texts = document.createTreeWalker(table, NodeFilter.SHOW_TEXT), tops = new Set();
    while (texts.nextNode()) {
        const at = texts.currentNode.data.indexOf(address), range = new Range();
        if (at < 0) continue;
        range.setStart(texts.currentNode, at);
        range.setEnd(texts.currentNode, at + address.length);
        for (const line of range.getClientRects()) tops.add(line.top);
        return tops.size;
    }
}"""
"""On how many lines the first occurrence of an address stands."""
OVERFLOWS = "(element) => element.scrollWidth > element.clientWidth"
COLUMN_WIDTHS = "(table) => [...table.querySelectorAll('[role=columnheader]')].map((heading) => heading.offsetWidth)"


@pytest.fixture(scope="module")
def agent(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AgentProcess]:
    """A server with long addresses in all tables."""
    with Cluster(tmp_path_factory.mktemp("addresses"), size=1, extra=["-ui"]) as cluster:
        cluster.start()
        server = cluster.agents[0]
        for name, address, port in (("four", IPV4, 28080), ("six", IPV6, 8080)):
            body = {"Node": name, "Address": address, "Service": {"Service": name, "Port": port, "Tags": ["v2"]}}
            call_api(server, "PUT", "/v1/catalog/register", json.dumps(body).encode())
        for name, addresses in (("few", [HOST_NAME, IPV4]), ("many", [LONG_IPV6] + [IPV4] * 159)):
            for at, address in enumerate(addresses):
                service = {"ID": f"{INSTANCE}-{name[0]}{at}", "Service": name, "Address": address, "Port": 28080}
                body = {"Node": NODE, "Address": IPV4, "Service": {**service, "Tags": ["production"]}}
                call_api(server, "PUT", "/v1/catalog/register", json.dumps(body).encode())
        register_engine(server, f"{IPV4}:2375")
        network, endpoint = "b2" * 32, {"name": "db", "ep_iface": {"addr": "192.168.100.200/25"}, "locator": IPV4}
        shared = {"vni": 7, "name": "shop", "subnet": SUBNET, "subnet6": SUBNET6, "gateway": GATEWAY}
        for key, value in {
            f"{DN}network/{network}/": {"id": network, "name": "back", "networkType": "overlay"},
            f"{DN}overlay/network/{network}/": {"subnets": [{"SubnetIP": SUBNET, "GwIP": f"{GATEWAY}/25", "Vni": 257}]},
            f"{DN}endpoint_count/{network}/": {"Count": 1},
            f"{DN}endpoint/{network}/{'dd' * 32}/": endpoint,
            "docker-network/networks": {"networks": [shared]},
            "docker-network/endpoints/7": {"by_address": {IPV6: {"host": "h1", "names": ["web"]}}},
        }.items():
            put(server, key, json.dumps(value).encode())
        put(server, "docker-network/hosts/h1", json.dumps({"address": IPV6}).encode(), f"?acquire={session(server)}")
        stop = threading.Event()

        def keep_reading() -> None:
            """The page of the load lists only clients that send a request while it measures."""
            while not stop.wait(0.2):
                call_api(server, "GET", "/v1/catalog/nodes")

        with ThreadPoolExecutor(1) as pool:
            reading = pool.submit(keep_reading)
            yield server
            stop.set()
            reading.result()


def with_ipv6_clients(route: Any) -> None:
    """Answers with the server's measurement of its load, in which all clients have an IPv6 address."""

    def renamed(fields: dict[str, Any]) -> dict[str, Any]:
        return {**fields, "Address": IPV6} if "Protocol" in fields else fields

    route.fulfill(json=json.loads(route.fetch().body(), object_hook=renamed))


@pytest.mark.parametrize("viewport", [DESKTOP, PHONE], ids=["desktop", "phone"])
@pytest.mark.parametrize("path", TABLES)
def test_an_address_stays_on_one_line(browser: Any, agent: AgentProcess, path: str, viewport: dict[str, int]) -> None:
    with BrowserTab(browser, agent.http_url, viewport) as site:
        site.page.route("**/v1/operator/top?*", with_ipv6_clients)
        page = site.open(f"dc1/{path}")
        for label, addresses in TABLES[path].items():
            table = page.get_by_role("table", name=label, exact=True)
            for address in addresses:
                expect(table).to_contain_text(address)
                assert table.evaluate(LINES, address) == 1, f"{address} in {label}"
            assert not table.evaluate(OVERFLOWS), label
        assert not page.locator("html").evaluate(OVERFLOWS)
        page.unroute_all(behavior="ignoreErrors")


@pytest.mark.parametrize("width", [320, 740])
def test_a_long_address_wraps_where_there_is_no_room(browser: Any, agent: AgentProcess, width: int) -> None:
    with BrowserTab(browser, agent.http_url, {"width": width, "height": 800}) as site:
        table = site.open("dc1/services/few").get_by_role("table")
        expect(table).to_contain_text(HOST_NAME)
        assert table.evaluate(LINES, HOST_NAME) > 1
        assert table.evaluate(LINES, f"{IPV4}:28080") == 1 and not table.evaluate(OVERFLOWS)


@pytest.mark.parametrize("path", ["services/four", "nodes", "docker", "sessions"])
def test_an_ipv4_address_stays_on_one_line_in_a_small_window(browser: Any, agent: AgentProcess, path: str) -> None:
    """Columns with little in them give way, so that the table still fits."""
    with BrowserTab(browser, agent.http_url, DESKTOP) as site:
        page = site.open(f"dc1/{path}")
        for label, addresses in TABLES.get(path, {"Sessions": [f"{IPV4}:2375"]}).items():
            table = page.get_by_role("table", name=label, exact=True)
            expect(table).to_contain_text(addresses[0])
            for width in (1000, 800):
                page.set_viewport_size({"width": width, "height": 800})
                for address in addresses:
                    if "." in address:
                        assert table.evaluate(LINES, address) == 1, f"{address} in {label} at {width} px"
                assert not table.evaluate(OVERFLOWS), f"{label} at {width} px"


@pytest.mark.parametrize("service", ["few", "many"])
def test_long_address_does_not_wrap_or_truncate_names_in_other_columns(
    browser: Any, agent: AgentProcess, service: str
) -> None:
    """A short table would wrap the names, and a long one, whose rows have a fixed height, would cut them off."""
    with BrowserTab(browser, agent.http_url, DESKTOP) as site:
        table = site.open(f"dc1/services/{service}").get_by_role("table")
        for name in (f"{INSTANCE}-{service[0]}1", NODE):
            link = table.get_by_role("link", name=name, exact=True).first
            expect(link).to_be_visible()
            assert link.evaluate(LINES, name) == 1, name
            assert not link.evaluate(OVERFLOWS) and not link.locator("..").evaluate(OVERFLOWS), name


def test_a_long_table_shows_an_ipv4_address_to_its_last_digit(browser: Any, agent: AgentProcess) -> None:
    with BrowserTab(browser, agent.http_url, {"width": 1000, "height": 800}) as site:
        address = site.open("dc1/services/many").get_by_text(f"{IPV4}:28080", exact=True).first
        assert address.evaluate("(text) => text.offsetWidth <= text.closest('[role=cell]').clientWidth")


def test_the_columns_of_a_long_table_keep_their_widths_while_it_scrolls(browser: Any, agent: AgentProcess) -> None:
    """Only the rows near the window exist, so widths that followed the content would change."""
    with BrowserTab(browser, agent.http_url, DESKTOP) as site:
        table = site.open("dc1/services/many?sort=id:asc").get_by_role("table")
        expect(table).to_contain_text(LONG_IPV6)
        widths = table.evaluate(COLUMN_WIDTHS)
        site.page.evaluate("scrollTo(0, document.body.scrollHeight)")
        expect(table).not_to_contain_text(LONG_IPV6)
        assert table.evaluate(COLUMN_WIDTHS) == widths
