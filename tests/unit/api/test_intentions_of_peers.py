"""There is no cluster peering, so no intention may name a peer."""

from tests.kit.memory import MemoryAgent


async def test_an_intention_for_a_service_of_a_peer_is_refused() -> None:
    agent = MemoryAgent()
    entry = {"Kind": "service-intentions", "Name": "db", "Sources": [{"Name": "web", "Peer": "east", "Action": "deny"}]}
    assert "peers are not supported" in str(await agent.ask("PUT", "/v1/config", entry, status=500))
    assert await agent.ask("GET", "/v1/connect/intentions") == []
