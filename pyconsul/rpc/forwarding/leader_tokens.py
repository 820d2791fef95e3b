"""Token resolution at a server that is out of service: like a client agent, it asks the leader."""

from __future__ import annotations

from pyconsul.errors import NotLeaderError
from pyconsul.rpc.forwarding.tokens import CLIENT_TOKEN, TokenRules
from pyconsul.server.consensus import Consensus


async def query_leader(consensus: Consensus, secret: str) -> TokenRules:
    """A leader that is out of service waits for its successor. Raises PyconsulError."""

    async def here() -> TokenRules:
        raise NotLeaderError

    return await consensus.at_leader(CLIENT_TOKEN, secret, here)
