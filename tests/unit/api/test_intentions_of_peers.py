"""There is no cluster peering, so no intention may name a peer."""

from __future__ import annotations

from pyconsul.testing.local_api import LocalApi


async def test_an_intention_for_a_service_of_a_peer_is_refused() -> None:
    site = LocalApi()
    entry = {"Kind": "service-intentions", "Name": "db", "Sources": [{"Name": "web", "Peer": "east", "Action": "deny"}]}
    assert "peers are not supported" in str(await site.ask("PUT", "/v1/config", entry, status=500))
    assert await site.ask("GET", "/v1/connect/intentions") == []
