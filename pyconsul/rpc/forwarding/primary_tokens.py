"""How servers of a secondary datacenter judge tokens that only the primary has: they ask it."""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Any

from pyconsul.acl.resolver import ANONYMOUS_SECRET, LocalTokenError, Resolved, Resolver
from pyconsul.acl.rules import policy_from_msgpack, rules_of
from pyconsul.codec.duration import SECOND
from pyconsul.errors import CallerError, DecodeError, RpcError
from pyconsul.model.acl import TOKEN
from pyconsul.rpc.forwarding.tokens import RemoteTokens, TokenRules
from pyconsul.server.secondary.primary import Primary
from pyconsul.server.tokens import policies_in
from pyconsul.system.log import pairs

ASK_SECONDS = 4.0
"""A request of this datacenter waits for the answer."""

_NOT_FOUND = "ACL not found"
_UNKNOWN = TokenRules("", [])

log = logging.getLogger("agent.server.acl")


class SecondaryResolver:
    """A ``Resolver``. ``here``: knows the tokens of this datacenter; ``asked``: what the primary says of others.

    ``all_here``: whether all tokens that hold here are stored here.
    """

    def __init__(self, here: Resolver, asked: RemoteTokens, all_here: Callable[[], bool]) -> None:
        self._here = here
        self._asked = asked
        self._all_here = all_here

    def resolve(self, secret: str) -> Resolved:
        return (self._here if self._all_here() else self._asked).resolve(secret)

    def learn(self, secret: str) -> Callable[[Callable[[Any], None]], None] | None:
        return None if self._all_here() else self._asked.learn(secret)


async def ask_primary(primary: Primary, datacenter: str, secret: str) -> TokenRules:
    """What a token may do in this ``datacenter``.

    Raises LocalTokenError for a local token of the primary, RpcError if the primary does not say.
    """
    secret = secret or ANONYMOUS_SECRET
    try:
        found = await primary.ask(
            "ACL.TokenRead", seconds_max=ASK_SECONDS, Token=secret, TokenID=secret, TokenIDType="secret",
            Expanded=True, AllowStale=True,
        )  # fmt: skip
        return _rules(found, datacenter, primary.datacenter)
    except LocalTokenError:
        raise
    except CallerError as error:
        if _NOT_FOUND in str(error):
            return _UNKNOWN
        failure: Exception = error
    except (AttributeError, LookupError, TypeError, ValueError, DecodeError) as error:  # what came is no such answer
        failure = error
    log.warning("The primary datacenter does not say what a token may do", extra=pairs(error=repr(failure)))
    raise RpcError(str(failure), sent=True) from failure


def _rules(found: Any, datacenter: str, source: str) -> TokenRules:
    if found["Token"] is None:
        return _UNKNOWN
    token = TOKEN.from_msgpack(found["Token"])
    policies = policies_in(datacenter, token, source, map(policy_from_msgpack, found["ExpandedPolicies"] or []))
    rules = None if policies is None else [rule for policy in policies for rule in rules_of(policy)]
    return TokenRules(token.accessor, rules, token.expires_ns / SECOND)
