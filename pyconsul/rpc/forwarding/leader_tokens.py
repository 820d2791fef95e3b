"""Resolves ACL tokens for a server that is out of service, by asking the leader as a client agent would."""

from pyconsul.errors import NotLeaderError
from pyconsul.rpc.forwarding.tokens import CLIENT_TOKEN, TokenRules
from pyconsul.server.consensus import Consensus


async def query_leader(consensus: Consensus, secret: str) -> TokenRules:
    """Asks the leader to resolve an ACL token. Raises PyconsulError.

    If this out-of-service server is the leader itself, it waits for its successor.
    """

    async def here() -> TokenRules:
        raise NotLeaderError

    return await consensus.at_leader(CLIENT_TOKEN, secret, here)
