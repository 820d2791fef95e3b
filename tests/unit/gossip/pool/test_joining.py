"""Which ports a join tries."""

from unittest.mock import Mock

import pytest

from pyconsul.errors import PeerError
from pyconsul.gossip.pool.config import GossipConfig
from pyconsul.gossip.pool.joining import Joining

OWN, OTHER = "127.0.0.2", "127.0.0.3"


@pytest.mark.parametrize(
    ("bind", "own_port", "address", "answering", "tried", "joined", "failed"),
    [
        (OWN, 9301, OTHER, {9301, 8301}, [9301], 1, []),
        (OWN, 9301, OTHER, {8301}, [9301, 8301], 1, []),
        (OWN, 9301, OTHER, set(), [9301, 8301], 0, [9301, 8301]),
        (OWN, 9301, f"{OTHER}:9301", {8301}, [9301], 0, [9301]),
        (OWN, 9301, f"{OWN}:9301", {9301, 8301}, [9301], 1, []),
        (OWN, 8301, OTHER, set(), [8301], 0, [8301]),
        (OWN, 8301, OWN, {8301}, [8301], 1, []),
        # The agent finds itself first. An error makes retry_join go on until the server beside it has started.
        (OWN, 9301, OWN, {9301, 8301}, [9301, 8301], 1, []),
        (OWN, 9301, OWN, {9301}, [9301, 8301], 1, [8301]),
        ("0.0.0.0", 9301, "127.0.0.1", {9301, 8301}, [9301, 8301], 1, []),
    ],
)
async def test_join_without_a_port_tries_the_agents_own_port_then_the_default(
    bind: str, own_port: int, address: str, answering: set[int], tried: list[int], joined: int, failed: list[int]
) -> None:
    ports: list[int] = []

    async def request(port: int) -> None:
        ports.append(port)
        if port not in answering:
            raise PeerError("refused")

    core = Mock(open_join=lambda now, packed, port, ignore_old_events: port)
    config = GossipConfig(name="a", bind_address=bind, advertise_address=OWN, default_port=8301)
    joining = Joining(lambda: core, Mock(request=request), config, own_port, Mock(), Mock(), Mock())
    errors = [f"Failed to join {address.partition(':')[0]}:{port}: refused" for port in failed]
    assert await joining.join([address]) == (joined, errors)
    assert ports == tried
