"""The tokens that an agent uses itself."""

from __future__ import annotations

import hmac

import msgspec

from pyconsul.acl.authorizer import Authorizer
from pyconsul.acl.resolver import Prefetch, ResolvedToken, Resolver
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


class AgentResolver:
    """A ``Resolver`` that also resolves the agent's recovery token. ``node``: the agent's node name."""

    def __init__(self, others: Resolver, node: str) -> None:
        self.others = others
        self._secret = b""
        rules = [Rule("agent", node, False, "write"), Rule("node", "", True, "read")]
        self._recovery = ResolvedToken(f"agent-recovery:{node}", Authorizer(rules, default=False))

    def take(self, tokens: AgentTokens) -> None:
        """Call it when the agent's tokens have changed."""
        self._secret = tokens.agent_recovery.encode()

    def resolve(self, secret: str) -> ResolvedToken:
        return self._recovery if self._secret and self.is_recovery_token(secret) else self.others.resolve(secret)

    @property
    def prefetch(self) -> Prefetch | None:
        learn = self.others.prefetch
        return None if learn is None else lambda secret: None if self.is_recovery_token(secret) else learn(secret)

    def is_recovery_token(self, secret: str) -> bool:
        """Whether it is the recovery token, which no server knows."""
        return bool(self._secret) and hmac.compare_digest(self._secret, secret.encode("utf-8", "replace"))
