"""Names and prepared queries in other datacenters, whatever their servers answer."""

import logging
from collections.abc import Callable
from typing import Any

import pytest

from pyconsul.errors import DecodeError, RpcError
from pyconsul.model.prepared_query import Failover, PreparedQuery, ServiceQuery, Target
from pyconsul.net.dial import Dialer
from pyconsul.rpc.federation.search import RemoteSearch
from pyconsul.rpc.wire.router import WanRouter
from tests.support.seeds import seeded_random

NODE = {"Node": "n", "Address": "10.0.0.1", "TaggedAddresses": {"wan": "192.0.2.1"}}
INSTANCE = {"Node": NODE, "Service": {"ID": "web", "Service": "web"}, "Checks": None}
NEAREST = ["dc1", "dc3", "dc2", "dc4"]

Answer = Callable[[str, str], Any]
"""Gives the result, from datacenter and method."""


class Answered(WanRouter):
    def __init__(self, answer: Answer) -> None:
        super().__init__("dc1", str, Dialer(), seeded_random(1))
        self.asked: list[str] = []
        self._answer = answer

    async def call(self, datacenter: str, method: str, *arguments: Any, **more: Any) -> Any:
        self.asked.append(datacenter)
        return self._answer(datacenter, method)


def searching(answer: Answer) -> tuple[RemoteSearch, Answered]:
    wan_router = Answered(answer)
    return RemoteSearch(wan_router, None, lambda: NEAREST, logging.getLogger("test")), wan_router


@pytest.mark.parametrize(
    ("failover", "asked"),
    [
        (Failover(nearest_n=2), ["dc3", "dc2"]),
        (Failover(nearest_n=1, datacenters=["dc4", "dc3", "unknown", "dc2"]), ["dc3", "dc4", "dc2"]),
        (Failover(targets=[Target(datacenter="dc2"), Target(peer="other")]), ["dc2"]),
        (Failover(), []),
    ],
)
async def test_failover_tries_nearest_then_listed_datacenters_once_each(failover: Failover, asked: list[str]) -> None:
    far, wan_router = searching(lambda datacenter, method: {"Nodes": []})
    found = await far.fail_over(PreparedQuery(service=ServiceQuery("web", failover=failover)), "")
    assert wan_router.asked == asked
    assert (found.tried if found is not None else 0) == len(asked)


async def test_failover_skips_unreachable_datacenters_and_stops_at_the_first_with_instances() -> None:
    def answer(datacenter: str, method: str) -> Any:
        if datacenter == "dc3":
            raise RpcError("gone", sent=False)
        return {"Nodes": [INSTANCE], "Datacenter": datacenter, "DNS": {"TTL": "7s"}, "Service": "web"}

    far, wan_router = searching(answer)
    found = await far.fail_over(PreparedQuery(service=ServiceQuery("web", failover=Failover(nearest_n=3))), "")
    assert wan_router.asked == ["dc3", "dc2"]
    assert found is not None
    assert (found.datacenter, found.tried, found.ttl, len(found.instances)) == ("dc2", 2, "7s", 1)


@pytest.mark.parametrize("nonsense", [[], "text", {"Nodes": [1]}, {"Nodes": [{"Node": 5}]}])
async def test_a_malformed_reply_from_a_remote_datacenter_raises_decode_error(nonsense: Any) -> None:
    far, _ = searching(lambda datacenter, method: nonsense)
    with pytest.raises(DecodeError):
        await far.service("dc2", "web", "", False, "")
