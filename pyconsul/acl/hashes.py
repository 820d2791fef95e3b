"""Hashes of what records say. Tools compare them to see whether anything changed."""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Iterable
from hashlib import blake2b

from pyconsul.model.acl import Policy, Role, Token


def policy_hash(policy: Policy) -> str:
    return _hash((policy.name, policy.description, policy.text, *policy.datacenters))


def role_hash(role: Role) -> str:
    return _hash((role.name, role.description, *role.policies, *_identities(role)))


def token_hash(token: Token) -> str:
    where = "local" if token.local else "global"
    return _hash((token.description, where, *token.policies, *token.roles, *_identities(token)))


def _identities(holder: Role | Token) -> Iterable[str]:
    for service in holder.services:
        yield from (service.name, *service.datacenters)
    for node in holder.nodes:
        yield from (node.name, node.datacenter)


def _hash(parts: Iterable[str]) -> str:
    return b64encode(blake2b("".join(parts).encode(), digest_size=32).digest()).decode()
