"""The tokens that an agent uses itself."""

from __future__ import annotations

import hmac
from functools import cache

import msgspec

from pyconsul.acl.authorizer import Authorizer
from pyconsul.acl.resolver import ResolvedToken
from pyconsul.model.acl import Rule


class AgentTokens(msgspec.Struct, frozen=True):
    """Secret IDs; empty where none is set.

    - ``default`` is used for requests that carry no token.
    - ``agent``: for the agent's internal operations, such as registering its node.
    - ``agent_recovery`` is known to this agent only, and works when no server is reachable.
    - ``config_file_service_registration``: for services and checks of configuration files.
    """

    default: str = ""
    agent: str = ""
    agent_recovery: str = ""
    replication: str = ""
    config_file_service_registration: str = ""

    def __repr__(self) -> str:
        """Hides the secrets, because tracebacks and logs may print it."""
        return "AgentTokens(…)"

    @property
    def own(self) -> str:
        """The token for the agent's internal operations."""
        return self.agent or self.default

    def is_recovery_token(self, secret: str) -> bool:
        """Whether it is the recovery token, which no server knows."""
        own = self.agent_recovery
        return own != "" and hmac.compare_digest(own.encode(), secret.encode("utf-8", "replace"))


@cache
def recovery_access(node: str) -> ResolvedToken:
    """The permissions of the recovery token of the agent on this node."""
    rules = [Rule("agent", node, False, "write"), Rule("node", "", True, "read")]
    return ResolvedToken(f"agent-recovery:{node}", Authorizer(rules, default=False))
