"""Legacy ACL tokens, which Consul had up to 1.10: they have rules of their own, or the type ``management``.

Each becomes a token with one policy. The result depends on nothing but the records.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import count
from typing import Any, NamedTuple

from msgspec.structs import replace

from pyconsul.acl.builtin import MANAGEMENT_ID
from pyconsul.acl.legacy_rules import DENY_ALL, translate_rules
from pyconsul.acl.resolver import ANONYMOUS_ID, ANONYMOUS_SECRET
from pyconsul.acl.rules import RulesError, readable_rules
from pyconsul.codec.fields import TEXT, as_json
from pyconsul.codec.quote import quote
from pyconsul.codec.uuid import derived_uuid
from pyconsul.model.acl import TOKEN, Policy, Token

POLICY_PREFIX = "legacy-"
_DESCRIPTION = "The rules of legacy tokens"


class ReadToken(NamedTuple):
    """``rules``: those of a legacy token, translated; ``DENY_ALL`` if they are not ``readable``."""

    token: Token
    rules: str = ""
    readable: bool = True


def read_token(record: Any) -> ReadToken:
    """A token from an archive or from another datacenter. Raises DecodeError.

    As in Consul, its type and its rules count only while it has no links.
    """
    token = TOKEN.from_msgpack(record)
    if token.policies or token.roles or token.services or token.nodes:
        return ReadToken(token)
    fields = as_json(record)
    # pyconsul writes no Rules. Its earlier versions kept the type of a token whose policies had been taken away.
    if token.management and ("Rules" in fields or not token.accessor):
        return ReadToken(replace(token, policies=[MANAGEMENT_ID]))
    try:
        return ReadToken(token, translate_rules(TEXT.read(fields.get("Rules") or "")))
    except RulesError:
        return ReadToken(token, DENY_ALL, readable=False)


def token_to_msgpack(token: Token) -> Any:
    """Old versions would give all permissions back to a management token that has lost its policies."""
    return TOKEN.to_msgpack(token if token.policies or not token.accessor else replace(token, management=False))


def token_record(acl: dict[bytes, Any]) -> dict[bytes, Any]:
    """A record of the table of ACLs, which Consul had up to 1.3, as that of a token."""
    return {b"Rules": b"", **acl, b"SecretID": acl[b"ID"], b"Description": acl.get(b"Name") or b""}


def policy_id(rules: str, variant: str) -> str:
    return derived_uuid("legacy policy", variant, rules)


def policy_with(rules: str, variant: str) -> Policy:
    """The policy for all legacy tokens with these rules. Another ``variant`` has another ID and name."""
    id_ = policy_id(rules, variant)
    return Policy(id_, POLICY_PREFIX + id_, _DESCRIPTION, rules, readable_rules(rules))


class LegacyTokens:
    """Converts those of one archive. It must see all tokens and policies before ``converted`` is called."""

    def __init__(self) -> None:
        self.warnings: list[str] = []
        self._waiting: list[ReadToken] = []
        self._secrets: set[str] = set()
        self._policies: dict[str, Policy] = {}
        """By ID, and by name in lower case."""

    def add_token(self, record: Any) -> Token | None:
        """Returns a token that needs no conversion. Raises DecodeError."""
        found = read_token(record)
        if found.rules or not found.token.accessor:
            self._waiting.append(found)
            return None
        self._secrets.add(found.token.secret)
        return found.token

    def add_policy(self, policy: Policy) -> None:
        self._policies[policy.id] = self._policies[policy.name.lower()] = policy

    def converted(self, index: int) -> Iterator[Token | Policy]:
        """The other tokens, and their new policies, which get this index."""
        with_policy = 0
        for number, (token, rules, readable) in enumerate(self._waiting):
            if token.secret in self._secrets:  # Consul has upgraded it
                continue
            if rules:
                policy = self._policy(rules)
                if policy.id not in self._policies:
                    self.add_policy(policy)
                    yield replace(policy, create_index=index, modify_index=index)
                token = replace(token, policies=[policy.id])
                with_policy += readable
            token = replace(token, accessor=token.accessor or _accessor(token, number))
            if not readable:
                self.warnings.append(
                    f"legacy ACL token {_named(token)}: its rules cannot be read. It may do nothing until it gets "
                    "another policy"
                )
            yield token
        if with_policy:
            self.warnings.append(
                f"legacy ACL tokens whose rules have become policies named {POLICY_PREFIX}ID: {with_policy}"
            )

    def _policy(self, rules: str) -> Policy:
        """The policy of an earlier conversion is used only if nobody has changed its effect."""

        def fits(policy: Policy) -> bool:
            other = self._policies.get(policy.id) or self._policies.get(policy.name, policy)
            return (other.id, other.text, other.datacenters) == (policy.id, rules, [])

        return next(filter(fits, (policy_with(rules, str(variant)) for variant in count())))


def _accessor(token: Token, number: int) -> str:
    """Not derived from the secret, which may be a word that can be guessed."""
    if token.secret == ANONYMOUS_SECRET:
        return ANONYMOUS_ID
    return derived_uuid("legacy token", str(token.create_index), str(token.modify_index), str(number))


def _named(token: Token) -> str:
    shown = token.description and token.secret not in token.description
    return f"{token.accessor} ({quote(token.description)})" if shown else token.accessor
