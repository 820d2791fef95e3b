"""Token resolution in a secondary datacenter, for tokens that only the primary datacenter stores."""

import logging
from collections.abc import Callable
from typing import Any

from pyconsul.acl.resolver import ANONYMOUS_SECRET, LocalTokenError, ResolvedToken, Resolver
from pyconsul.acl.rules import rules_of
from pyconsul.codec.duration import SECOND
from pyconsul.errors import AclNotFoundError, CallerError, DecodeError, RpcError, detached
from pyconsul.model.acl import Policy, Token
from pyconsul.rpc.forwarding.tokens import RemoteResolver, TokenRules
from pyconsul.server.secondary.primary import Primary
from pyconsul.server.secondary.token_lookup import look_up
from pyconsul.server.tokens import policies_in
from pyconsul.system.log import pairs

TIMEOUT_SECONDS = 4.0
"""The timeout of a token lookup in the primary datacenter. It is short because a client's request is waiting."""

_UNKNOWN = TokenRules("", [])

log = logging.getLogger("agent.server.acl")


class SecondaryResolver:
    """The ACL token resolver of a secondary datacenter.

    It uses ``local`` while ``all_local()`` says that every token that is valid here is also stored here. Otherwise it
    uses ``remote``, which asks the primary datacenter.
    """

    def __init__(self, local: Resolver, remote: RemoteResolver, all_local: Callable[[], bool]) -> None:
        self._local = local
        self._remote = remote
        self._all_local = all_local

    def resolve(self, secret: str) -> ResolvedToken:
        return (self._local if self._all_local() else self._remote).resolve(secret)

    def prefetch(self, secret: str) -> Callable[[Callable[[Any], None]], None] | None:
        return None if self._all_local() else self._remote.prefetch(secret)


async def query_primary(primary: Primary, datacenter: str, secret: str) -> TokenRules:
    """Resolves a token in the primary datacenter, to its rules for ``datacenter``.

    Raises LocalTokenError for a local token of the primary, RpcError if there is no usable reply.
    """
    secret = secret or ANONYMOUS_SECRET
    try:
        found = await look_up(primary, secret, TIMEOUT_SECONDS)
        rules = _UNKNOWN if found is None else _rules(*found, datacenter, primary.datacenter)
    except LocalTokenError:
        raise
    except AclNotFoundError:
        return _UNKNOWN
    except CallerError as error:
        failure: Exception = detached(error)
    except (AttributeError, LookupError, TypeError, ValueError, DecodeError) as error:  # malformed reply
        failure = detached(error)
    else:
        primary.resolves_tokens = True
        return rules
    if primary.resolves_tokens:  # Only the first failure is logged: in an outage, every request may get here.
        primary.resolves_tokens = False
        log.warning("The primary datacenter does not say what a token may do", extra=pairs(error=repr(failure)))
    raise RpcError(str(failure), sent=True) from failure


def _rules(token: Token, linked: list[Policy], datacenter: str, source: str) -> TokenRules:
    policies = policies_in(datacenter, token, source, linked)
    rules = None if policies is None else [rule for policy in policies for rule in rules_of(policy)]
    return TokenRules(token.accessor, rules, token.expires_ns / SECOND)
