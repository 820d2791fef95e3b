"""Config entries are refused that would contradict others about where requests go."""

from __future__ import annotations

import json
from typing import Any

import pytest

from pyconsul.model.config_entry import ConfigEntry
from pyconsul.state.fsm.commands import ConfigEntrySet
from pyconsul.testing.local_api import LocalApi


async def write(site: LocalApi, kind: str, name: str, status: int = 200, **fields: Any) -> Any:
    return await site.ask("PUT", "/v1/config", {"Kind": kind, "Name": name, **fields}, status)


@pytest.fixture
async def site() -> LocalApi:
    """web speaks HTTP, and has a router."""
    site = LocalApi()
    await write(site, "service-defaults", "web", Protocol="http")
    await write(site, "service-router", "web", Routes=[{"Destination": {"Service": "web"}}])
    return site


async def test_a_protocol_stays_that_routes_need(site: LocalApi) -> None:
    why = 'discovery chain "web" uses a protocol "tcp" that does not permit advanced routing or splitting behavior'
    assert await write(site, "service-defaults", "web", 500, Protocol="tcp") == why
    assert await site.ask("DELETE", "/v1/config/service-defaults/web", status=500) == why
    await write(site, "proxy-defaults", "global", Config={"protocol": "http"})
    await site.ask("DELETE", "/v1/config/service-defaults/web")
    assert await site.ask("DELETE", "/v1/config/proxy-defaults/global", status=500) == why


async def test_gateways_and_rules_about_requests_fit_the_protocol(site: LocalApi) -> None:
    listener = {"Port": 80, "Protocol": "http", "Services": [{"Name": "db"}]}
    why = 'service "db" has protocol "tcp", which '
    assert why + "does not match" in await write(site, "ingress-gateway", "edge", 500, Listeners=[listener])
    source = {"Name": "web", "Permissions": [{"Action": "allow", "HTTP": {"PathExact": "/"}}]}
    assert why + "is incompatible" in await write(site, "service-intentions", "db", 500, Sources=[source])
    rule = {"Permissions": source["Permissions"]}
    exact = "/v1/connect/intentions/exact?source=web&destination="
    assert why + "is incompatible" in await site.ask("PUT", f"{exact}db", rule, 500)
    assert await site.ask("PUT", f"{exact}web", rule) is True


def splitter(name: str, splits: list[dict[str, Any]]) -> bytes:
    return json.dumps({"Kind": "service-splitter", "Name": name, "Splits": splits}).encode()


async def test_what_older_versions_took_is_in_nobodys_way(site: LocalApi) -> None:
    splits = [{"Weight": 100, "Service": name} for name in ("a", "b")]
    for name, split in zip(("b", "a"), splits, strict=True):  # in a circle
        entry = ConfigEntry("service-splitter", name, {"Splits": [split]})
        await site.backend.consensus.write(ConfigEntrySet(entry, -1))
    await write(site, "service-defaults", "a", Protocol="http", Meta={"of": "a"})
    answer = await site.ask("GET", "/v1/discovery-chain/a", status=500)
    assert answer.startswith("failed to compile discovery chain: detected circular reference: [splitter:a.default")
    await site.ask("DELETE", "/v1/config/service-splitter/a")
    await site.ask("DELETE", "/v1/config/service-splitter/b")


async def test_splitters_behind_each_other_do_not_multiply_without_end() -> None:
    site = LocalApi()
    await write(site, "proxy-defaults", "global", Config={"protocol": "http"})
    for number in range(40):
        behind = {"Service": f"s{number - 1}"}
        splits = [{"Weight": 50, **behind, "RequestHeaders": {"Set": {"side": side}}} for side in "ab"]
        answer = await site.respond("PUT", "/v1/config", splitter(f"s{number}", splits))
        if answer.status != 200:
            break
    assert b"splits requests into more than 2000 parts" in answer.body
    assert number == 9  # 1,024 parts of one, and half as many of each behind it
