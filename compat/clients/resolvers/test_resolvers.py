"""Strict resolvers find every regular instance of a generated catalog, whatever odd ones it has."""

import json
import random
import subprocess
from collections import defaultdict
from ipaddress import ip_address
from pathlib import Path

import pytest

from compat import downloads
from tests.kit.processes import whole_cluster
from tests.support.odd_instances import ODD_ADDRESSES, ODD_METADATA, ODD_NODE_NAMES
from tests.support.seeds import seed

pytestmark = pytest.mark.slow

SIZES = (1, 2, 3, 4, 9, 30, 120, 500, 640)
"""The largest answers go beyond the 16 KiB that compression pointers reach, and beyond 64 KiB without compression."""
RESOLVERS = {
    "c-ares": lambda: [downloads.strict_node(), Path(__file__).with_name("lookup.mjs")],
    "Go": lambda: [downloads.go_resolver()],
    "Go 1.19": lambda: [downloads.old_go_resolver()],
}


def fill_catalog(agent):
    """Returns what each question has to find."""
    choice, expected = random.Random(seed()).choice, defaultdict(set)

    def register(node, node_address, service, address, port, meta=None):
        instance = {"ID": f"{service}-{port}", "Service": service, "Address": address, "Port": port}
        body = {"Node": node, "Address": node_address, "NodeMeta": meta, "Service": instance}
        body["SkipNodeUpdate"] = not node_address
        assert agent.request("PUT", "/v1/catalog/register", json.dumps(body).encode()).status == 200

    for size in SIZES:
        service = f"web{size}"
        for port in range(1, size + 1):
            ip = ip_address(choice(("10.0.0.0", "fd00::"))) + 1000 * size + port
            address = choice((str(ip), f"::ffff:{ip}" if ip.version == 4 else ip.exploded))
            node, target = f"Node_{size}-{port}.rack", f"{ip.packed.hex()}.addr.dc1.consul"
            match choice(("node's address", "own address", "odd node")):
                case "node's address":
                    register(node, address, service, "", port, {"text": "x" * port})
                    target = f"{node}.node.dc1.consul"
                    expected[f"TXT/{target}."].add("text=" + "x" * port)
                case "own address":
                    register(node, "10.255.0.1", service, address, port, choice(ODD_METADATA) if port < 9 else None)
                case "odd node":
                    register(f"{node}.{choice(ODD_NODE_NAMES)}", address, service, "", port)
            expected[f"SRV/_{service}._tcp.service.consul."].add(f"{target}:{port}")
            for name in (f"{service}.service.consul", target):
                expected[f"{'A' if ip.version == 4 else 'AAAA'}/{name}."].add(str(ip))
        for port, address in enumerate(ODD_ADDRESSES, 1000):
            register("no-address", "", service, address, port)
    return expected


@pytest.fixture(scope="module", params=[False, True], ids=["shortened over UDP", "whole over TCP"])
def catalog(request, tmp_path_factory):
    setting = f"-hcl=dns_config {{ enable_truncate = {json.dumps(request.param)} }}"
    with whole_cluster(tmp_path_factory.mktemp("agent"), 1, [setting]) as cluster:
        [agent] = cluster.agents
        yield f"{agent.address}:8600", fill_catalog(agent), request.param


@pytest.mark.parametrize("resolver", RESOLVERS)
def test_strict_resolvers_accept_every_dns_response_for_a_catalog_with_unusual_instances(catalog, resolver):
    server, expected, is_whole = catalog
    lines = subprocess.check_output([*RESOLVERS[resolver](), server, *expected], text=True).splitlines()
    for (question, wanted), found in zip(expected.items(), map(json.loads, lines), strict=True):
        assert isinstance(found, list), f"{question}: {found}"
        assert set(found) <= wanted, question
        assert len(set(found)) >= (len(wanted) if is_whole else min(len(wanted), 3)), question
