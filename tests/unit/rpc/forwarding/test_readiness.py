"""A client agent's readiness with servers that lack the RPC method."""

from __future__ import annotations

import pytest

from pyconsul.rpc.forwarding import readiness
from pyconsul.rpc.forwarding.readiness import NO_SERVERS, SERVER_NOT_READY, ask_server
from pyconsul.server.readiness import NO_LEADER
from tests.unit.rpc.forwarding.client_and_server import connected


async def test_readiness_with_an_older_server_depends_on_whether_it_knows_a_leader(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(readiness, "REPLY_SECONDS_MAX", 60.0)
    monkeypatch.setattr(readiness, "POLL_AFTER_SECONDS", 60.0)
    async with connected(acls=True) as pair:
        assert await ask_server(pair.rpc, "client") == ""
        monkeypatch.setattr(pair.backend.consensus, "leader_address", lambda: "")
        assert await ask_server(pair.rpc, "client") == SERVER_NOT_READY + NO_LEADER
        pair.disconnect()
        assert await ask_server(pair.rpc, "client") == NO_SERVERS
