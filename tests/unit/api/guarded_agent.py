"""An agent with something in each table, and with tokens that are given by their rules."""

from functools import cache

from pyconsul.acl.authorizer import DENY_ALL, MANAGE_ALL, Authorizer
from pyconsul.acl.resolver import ANONYMOUS_ID, ResolvedToken, UnknownTokenError
from pyconsul.acl.rules import parse_rules
from tests.kit.memory import MemoryAgent
from tests.support.permissions_table import IDS, SITE, TOKENS

_parse_once = cache(parse_rules)


class SomeTokens:
    """A resolver with these tokens; their accessors are their secrets."""

    prefetch = None

    def __init__(self, **rules: str) -> None:
        self._known: dict[str, Authorizer] = {"managing": MANAGE_ALL}
        for secret, text in rules.items():
            self.give(secret, text)

    def give(self, secret: str, rules: str) -> None:
        self._known[secret] = Authorizer(_parse_once(rules), default=False)

    def resolve(self, secret: str) -> ResolvedToken:
        if not secret:
            return ResolvedToken(ANONYMOUS_ID, self._known.get("anonymous", DENY_ALL))
        if secret not in self._known:
            raise UnknownTokenError
        return ResolvedToken(secret, self._known[secret])

    def revoke(self, secret: str) -> None:
        del self._known[secret]


async def guarded_agent(**rules: str) -> tuple[MemoryAgent, SomeTokens, dict[str, str]]:
    """An API with access control and something in it. Returns the IDs of what has one, too."""
    agent, tokens = MemoryAgent(), SomeTokens(**(rules or TOKENS))
    ids: dict[str, str] = {}
    await agent.backend.ca.begin()
    agent.api.resolver = tokens
    for method, target, body in SITE:
        answer = await agent.ask(method, target, body, token="managing")
        if target in IDS:
            ids[target] = answer["ID"]
    agent.backend.agent.write_coordinates_now()
    return agent, tokens, ids
