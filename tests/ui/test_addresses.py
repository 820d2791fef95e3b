"""Addresses in tables stay on one line where there is room, and never make a page or a table wider than the window."""

from __future__ import annotations

import json
from collections.abc import Iterator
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


@pytest.fixture(scope="module")
def agent(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AgentProcess]:
    """A server with long addresses in all tables."""
    with Cluster(tmp_path_factory.mktemp("addresses"), size=1, extra=["-ui"]) as cluster:
        cluster.start()
        server = cluster.agents[0]
        for name, address, port in (("four", IPV4, 28080), ("six", IPV6, 8080)):
            body = {"Node": name, "Address": address, "Service": {"Service": name, "Port": port, "Tags": ["v2"]}}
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
        yield server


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


@pytest.mark.parametrize("width", [320, 900])
def test_an_address_wraps_where_there_is_no_room(browser: Any, agent: AgentProcess, width: int) -> None:
    with BrowserTab(browser, agent.http_url, {"width": width, "height": 800}) as site:
        table = site.open("dc1/services/six").get_by_role("table")
        expect(table).to_contain_text(IPV6)
        assert table.evaluate(LINES, f"[{IPV6}]:8080") > 1
        assert table.evaluate(LINES, "six") == 1 and not table.evaluate(OVERFLOWS)
